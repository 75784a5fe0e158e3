import type { Secret } from "../../../client/connection/secret.ts";
import { parseUrl } from "../../../client/drivers/url.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import type { RedisOptions } from "./options.ts";

export interface Credentials {
  readonly username: string;
  readonly password: Secret;
}

export interface RedisUrl {
  readonly redacted: string;
  readonly addresses: readonly string[];
  readonly encrypted: boolean;
  /** The credentials for the data servers. */
  readonly credentials: Credentials;
  readonly database: number;
  /** Whether the URL requires a Cluster. If false, the mode is detected from the server. */
  readonly cluster: boolean;
  readonly sentinel: { readonly name: string; readonly credentials: Credentials } | null;
}

const SCHEMES = {
  redis: 6379,
  rediss: 6379,
  "redis+cluster": 6379,
  "rediss+cluster": 6379,
  "redis+sentinel": 26379,
  "rediss+sentinel": 26379,
};

/** @throws QuorateError INVALID_ARGUMENT if the URL is malformed or contradicts the options */
export function parseRedisUrl(text: unknown, options: RedisOptions): RedisUrl {
  const url = parseUrl(text, {
    schemes: SCHEMES,
    example: "redis://127.0.0.1:6379",
    parameters: ["sentinelUsername", "sentinelPassword"],
    credentials: true,
    path: true,
    manyHosts: true,
  });
  const invalid = (problem: string): Error => invalidArgument(`connect: ${url.redacted} ${problem}`);
  const [protocol, topology] = url.scheme.split("+");
  const segments = url.path.split("/").filter((segment) => segment !== "");

  let sentinel: RedisUrl["sentinel"] = null;
  if (topology === "sentinel") {
    const name = segments.shift();
    if (name === undefined) throw invalid(`does not name the primary; write ${url.scheme}://host:26379/mymaster`);
    const { sentinelUsername: username = "", sentinelPassword: password = "" } = url.parameters;
    sentinel = { name, credentials: { username, password } };
  } else if (Object.keys(url.parameters).length > 0) {
    throw invalid(`has Sentinel credentials; write ${protocol}+sentinel://host:26379/mymaster`);
  }

  if (!/^\d{0,9}$/.test(segments.join("/"))) throw invalid("has an invalid database; give a number, such as /0");
  const database = Number(segments[0] ?? 0);
  if (topology === "cluster" && database !== 0) throw invalid("selects a database, but a Cluster has only database 0");
  if (options.tls !== undefined && protocol !== "rediss") {
    throw invalid("is not encrypted, but tls is set; change redis to rediss in the scheme");
  }
  return {
    redacted: url.redacted,
    addresses: url.hosts.map(({ host, port }) => `${host}:${port}`),
    encrypted: protocol === "rediss",
    credentials: { username: options.username ?? url.username, password: options.password ?? url.password },
    database,
    cluster: topology === "cluster",
    sentinel,
  };
}
