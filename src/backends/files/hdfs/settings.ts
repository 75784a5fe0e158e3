import { userInfo } from "node:os";
import { DEFAULT_CONNECT_TIMEOUT_MS } from "../../../client/drivers/connect.ts";
import { type ParsedUrl, parseUrl, redactUrl, type UrlSyntax } from "../../../client/drivers/url.ts";
import { checkOptions, invalidArgument, type Spec } from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { SecureAgentOptions } from "../../../shared/node/secure-agent.ts";
import { agentOptions, DEFAULT_REQUEST_TIMEOUT_MS, REMOTE, type RemoteStorageOptions } from "../remote.ts";

/** Options for `hdfs`. */
export interface HdfsOptions extends RemoteStorageOptions {
  /** The user for simple authentication. Default: the URL's user, `HADOOP_USER_NAME`, or the operating system's user. */
  readonly user?: string;
}

export interface HdfsSettings {
  readonly name: string;
  /** The NameNodes, as `http://host:port`. */
  readonly origins: readonly string[];
  /** An absolute path, not encoded. */
  readonly root: string;
  readonly user: string;
  readonly tls: SecureAgentOptions;
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
}

export const USE_HTTP_PORT = "use the NameNode's HTTP port (dfs.namenode.http-address, usually 9870)";

const DEFAULT_ROOT = "/quorate";
const OPTIONS: Spec<HdfsOptions> = { ...REMOTE, user: is.nonEmptyText };
const SYNTAX: UrlSyntax = {
  call: "hdfs",
  schemes: { http: 9870, https: 9871, webhdfs: 9870, swebhdfs: 9871 },
  example: "http://namenode:9870/data/files",
  credentials: true,
  path: true,
  manyHosts: true,
};

export function hdfsSettings(urls: unknown, given: HdfsOptions | undefined): HdfsSettings {
  const options = checkOptions("hdfs", given, OPTIONS);
  const parsed = [urls].flat().flatMap(splitList).map(parseNameNode);
  if (parsed.length === 0) throw invalidArgument(`hdfs: urls is empty: give a URL such as ${SYNTAX.example}`);
  const common = (description: string, of: (url: ParsedUrl) => string): string | undefined => {
    const values = [...new Set(parsed.map(of))].filter((value) => value !== "");
    if (values.length <= 1) return values[0];
    throw invalidArgument(
      `hdfs: the URLs differ in their ${description} (${values.map(describe).join(", ")}): use one`,
    );
  };
  const scheme = common("scheme", (url) => (url.scheme === "https" || url.scheme === "swebhdfs" ? "https" : "http"));
  if (options.tls !== undefined && scheme === "http") {
    throw invalidArgument("hdfs: tls is set, but the URL is not encrypted: use https://, or leave tls out");
  }
  const root = common("path", ({ path }) => path.replace(/^\/webhdfs\/v1(?=\/|$)/, "")) ?? DEFAULT_ROOT;
  if (/[:\p{Cc}\p{Surrogate}]|\/\.{0,2}(?:\/|$)/u.test(root)) {
    const remedy = 'remove ":", control characters, and segments that are empty, "." or ".."';
    throw invalidArgument(`hdfs: ${describe(root)} is not a valid HDFS path: ${remedy}`);
  }
  const addresses = [...new Set(parsed.flatMap(({ hosts }) => hosts.map(({ address }) => address)))];
  return {
    name: `${scheme}://${addresses.join(",")}${root}`,
    origins: addresses.map((address) => `${scheme}://${address}`),
    root,
    user: options.user ?? common("user", ({ username }) => username) ?? defaultUser(),
    tls: agentOptions(options.tls),
    connectTimeoutMs: options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS,
    requestTimeoutMs: options.requestTimeoutMs ?? DEFAULT_REQUEST_TIMEOUT_MS,
  };
}

function splitList(urls: unknown): unknown[] {
  return typeof urls === "string" ? urls.split(/,\s*(?=[a-z]+:\/\/)/i) : [urls];
}

function parseNameNode(url: unknown): ParsedUrl {
  if ((typeof url === "string" || url instanceof URL) && /^\s*hdfs:/i.test(String(url))) {
    const shown = describe(redactUrl(String(url).trim()));
    throw invalidArgument(`hdfs: ${shown} is an RPC address: ${USE_HTTP_PORT}, as in ${SYNTAX.example}`);
  }
  const parsed = parseUrl(url, SYNTAX);
  if (parsed.password === "") return parsed;
  throw invalidArgument(`hdfs: ${describe(parsed.redacted)} has a password, which WebHDFS does not use: remove it`);
}

function defaultUser(): string {
  try {
    return process.env["HADOOP_USER_NAME"] || userInfo().username;
  } catch {
    throw invalidArgument("hdfs: this process has no user name: set the option user, or HADOOP_USER_NAME");
  }
}
