/**
 * Resolves connection settings from the options, then the URL, then the environment variables of Consul's own tools.
 */

import { statSync } from "node:fs";
import { GRPC, type TlsOptions } from "../../client/connection/grpc/options.ts";
import { encryptionOf, expectServer } from "../../client/connection/grpc/tls.ts";
import { orFunction, type Secret } from "../../client/connection/secret.ts";
import { BACKEND, type BackendOptions } from "../../client/drivers/connect.ts";
import { parseUrl } from "../../client/drivers/url.ts";
import { QuorateError } from "../../errors.ts";
import { checkOptions, invalidArgument, MISPLACED, type Rule, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { readPemFile } from "../../shared/node/pem-file.ts";
import type { SecureAgentOptions } from "../../shared/node/secure-agent.ts";
import { readTextFile } from "../../shared/node/text-reader.ts";
import { type ApiSettings, type ConsulConsistency, TOKEN_SYNTAX } from "./api.ts";
import { MAX_LOCK_DELAY_MS } from "./session-terms.ts";

/**
 * Options of `connect` for Consul. `sessionTtlMs` must be from 10 seconds to 24 hours. Without it, a lock survives 30 s
 * without renewal, which outlasts the election of a Consul leader.
 */
export interface ConsulOptions extends BackendOptions {
  /**
   * The ACL token, or a function that is called for each request. Default: the URL's token, then
   * `CONSUL_HTTP_TOKEN_FILE`, which is read for each request, then `CONSUL_HTTP_TOKEN`.
   */
  readonly token?: Secret;
  /** Enables TLS. Missing settings come from `CONSUL_CACERT` and Consul's other environment variables. */
  readonly tls?: TlsOptions;
  /**
   * How long a lock stays unavailable after its holder's session ends without a release, up to 60,000 ms. Default:
   * `sessionTtlMs` up to that limit, or else 30 s. With less, holders can overlap when an agent leaves the cluster or is removed.
   */
  readonly lockDelayMs?: number;
  /**
   * The datacenter of all locks, counters and service lookups. `connect` rejects an unknown one. Default: the URL's `dc`
   * or `datacenter`, then the agent's own.
   */
  readonly datacenter?: string;
  /**
   * The consistency mode of service discovery. With `stale`, any server responds, even without a leader. Locks,
   * elections and counters always use consistent reads. Default: the URL's `?stale`, `?consistent` or `?consistency=`,
   * then `default`.
   */
  readonly consistency?: ConsulConsistency;
  /**
   * The catalog node that the client's sessions belong to. They end when it is removed, as a crashed server's node is.
   * Default: the agent's node or, in another datacenter, a server there.
   */
  readonly sessionNode?: string;
}

export interface Settings {
  readonly options: ConsulOptions;
  readonly api: ApiSettings;
}

type Environment = Readonly<Record<string, string | undefined>>;

const TOKEN = orFunction(
  is.secret(is.matching(TOKEN_SYNTAX, "a token"), "an ACL token: printable ASCII without spaces"),
);

const DATACENTER = is.matching(/^[\w-]+$/, 'a name of letters, digits, "_" and "-"');
const CONSISTENCY = is.oneOf("default", "consistent", "stale");
const STALE_ADVICE = 'write consistency: "stale"';

export const TTL: Rule = is.numeric(
  "10000 to 86400000 ms, the range that Consul accepts",
  (ms) => ms >= 10_000 && ms <= 86_400_000,
);

const OPTIONS: Spec<ConsulOptions> = {
  ...BACKEND,
  [MISPLACED]: { dc: "write datacenter", stale: STALE_ADVICE, allowstale: STALE_ADVICE },
  sessionTtlMs: TTL,
  datacenter: DATACENTER,
  consistency: CONSISTENCY,
  sessionNode: is.nonEmptyText,
  token: TOKEN,
  tls: GRPC.tls,
  lockDelayMs: is.number(0, MAX_LOCK_DELAY_MS),
};

const URL_SYNTAX = {
  schemes: { consul: 8500, consuls: 8501, "consul+https": 8501 },
  example: "consul://127.0.0.1:8500",
  parameters: ["token", "dc", "datacenter", "consistency", "stale", "consistent"],
  credentials: true,
  manyHosts: true,
  hostOptional: true,
};

/** @throws QuorateError INVALID_ARGUMENT */
export function settingsOf(url: unknown, given: ConsulOptions | undefined, environment: Environment): Settings {
  const options = checkOptions("connect", given, OPTIONS);
  const env = Object.fromEntries(Object.entries(environment).filter(([, value]) => value !== ""));
  const parsed = parseUrl(url, URL_SYNTAX);
  const { scheme, hosts } = parsed.hosts.length > 0 ? parsed : addressOf(env);
  const isSecure =
    parsed.scheme !== "consul" ||
    scheme === "https" ||
    options.tls !== undefined ||
    flag(env, "CONSUL_HTTP_SSL") === true;
  const inUrl = [parsed.username, parsed.password, parsed.parameters["token"] ?? ""].filter((part) => part !== "");
  if (inUrl.length > 1)
    throw invalidArgument("connect: Consul takes one ACL token and no username: write consul://:TOKEN@host");
  const token = TOKEN(options.token ?? inUrl[0] ?? tokenOf(env), "connect", "token");
  return {
    options,
    api: {
      agents: [...new Set(hosts.map(({ address }) => `${isSecure ? "https" : "http"}://${address}`))],
      token: token === "" ? undefined : token,
      tls: isSecure ? tlsOf(options.tls ?? {}, env) : undefined,
      // Agents convert their datacenter's name to lower case.
      datacenter: (options.datacenter ?? datacenterOf(parsed.parameters))?.toLowerCase(),
      consistency: options.consistency ?? consistencyOf(parsed.parameters),
      sessionNode: options.sessionNode,
    },
  };
}

function datacenterOf({ dc, datacenter = dc }: Environment): string | undefined {
  if (dc !== undefined && dc !== datacenter)
    throw invalidArgument("connect: the URL has different values for dc and datacenter: remove one");
  return datacenter === undefined ? undefined : DATACENTER(datacenter, "connect", "the URL's datacenter");
}

/** Accepts `consistency=stale`, and Consul's own flags `stale` and `consistent`. */
function consistencyOf(parameters: Environment): ConsulConsistency | undefined {
  const modes = new Set(["stale", "consistent"].filter((name) => parameters[name] === "" || flag(parameters, name)));
  const named = parameters["consistency"];
  if (named !== undefined) modes.add(CONSISTENCY(named, "connect", "the URL's consistency"));
  if (modes.size > 1) throw invalidArgument(`connect: the URL asks for ${[...modes].join(" and ")} reads: keep one`);
  return [...modes][0] as ConsulConsistency | undefined;
}

function addressOf(env: Environment): ReturnType<typeof parseUrl> {
  const address = env["CONSUL_HTTP_ADDR"];
  if (address === undefined)
    throw invalidArgument(`connect: the URL has no host: write ${URL_SYNTAX.example}, or set CONSUL_HTTP_ADDR`);
  const syntax = { schemes: { http: 80, https: 443 }, example: "CONSUL_HTTP_ADDR=http://127.0.0.1:8500" };
  return parseUrl(address.includes("://") ? address : `http://${address}`, syntax);
}

function tokenOf(env: Environment): Secret {
  const read = (path: string): string => readTextFile(path, { maxBytes: 64 * 1024 }).trim();
  const checked = (token: string): string => TOKEN(token, "connect", "token");
  const name = "CONSUL_HTTP_TOKEN_FILE";
  const first = checked(fileOf(env, name, read) || (env["CONSUL_HTTP_TOKEN"] ?? ""));
  return reloading(env[name], first, (path) => checked(read(path))) ?? "";
}

/**
 * Returns a function that reads the file again, or `first` if there is no file or value. The last valid content stays
 * in use, because a file is empty while it is rewritten, and some programs delete a secret once it has been read.
 */
function reloading(
  path: string | undefined,
  first: string | undefined,
  read: (path: string) => string | null,
): string | (() => string) | undefined {
  if (path === undefined || !first) return first;
  let last = first;
  return () => {
    try {
      // Opening a pipe for a second time would block.
      if (statSync(path).isFile()) last = read(path) || last;
    } catch {
      // If the last content is no longer valid, Consul's rejection is reported.
    }
    return last;
  };
}

function tlsOf(given: TlsOptions, env: Environment): SecureAgentOptions {
  const pemOf = (name: string): TlsOptions["ca"] => reloading(env[name], fileOf(env, name, readPemFile), readPemFile);
  const ca = given.ca ?? pemOf("CONSUL_CACERT");
  const cert = given.cert ?? pemOf("CONSUL_CLIENT_CERT");
  const key = given.key ?? pemOf("CONSUL_CLIENT_KEY");
  if ((cert === undefined) !== (key === undefined)) {
    throw invalidArgument(
      "connect: only one of tls.cert (CONSUL_CLIENT_CERT) and tls.key (CONSUL_CLIENT_KEY) is set: set both or neither",
    );
  }
  const servername = given.serverName ?? env["CONSUL_TLS_SERVER_NAME"];
  const encryption = encryptionOf({ ca, cert, key } as TlsOptions);
  return {
    secureContext: encryption.context,
    currentContext: () => encryption.context,
    rejectUnauthorized: !(given.insecureSkipVerify ?? flag(env, "CONSUL_HTTP_SSL_VERIFY") === false),
    ...expectServer(servername),
  };
}

function fileOf(env: Environment, name: string, read: (path: string) => string | null): string | undefined {
  const path = env[name];
  if (path === undefined) return undefined;
  let problem = "not in PEM format; save it as UTF-8, or convert it with openssl";
  try {
    const text = read(path);
    if (text !== null) return text;
  } catch (error) {
    // Show only the code of a Node error. Its message repeats the path, which may be a secret that was put in the
    // variable by mistake.
    problem = error instanceof QuorateError ? error.message : String((error as NodeJS.ErrnoException).code);
  }
  throw invalidArgument(`connect: cannot read the file that ${name} names (${problem}): correct or unset the variable`);
}

function flag(env: Environment, name: string): boolean | undefined {
  const value = env[name];
  if (value === undefined) return undefined;
  return /^[1t]/i.test(is.matching(/^(1|t|true|0|f|false)$/i, "true or false")(value, "connect", name));
}
