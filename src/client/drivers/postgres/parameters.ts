/**
 * Warns of the connection parameters that have no effect, and removes those with which `pg` would malfunction.
 * `requirements.ts` decides about those that concern security or the target.
 */
import { isRequirement } from "./requirements.ts";
import { type PostgresUrl, SECRET_NAME, warnOf } from "./url.ts";

/** The options of a `pg.Pool` or `pg.Client`. */
export type Config = Record<string, unknown>;
export type Purpose = "store" | "participant";

/** A pool hides its password from enumeration, and the application may replace it, so the options are also inherited. */
export function copyOf(options: object, more: object = {}): Config {
  return Object.setPrototypeOf({ ...options, ...more }, options) as Config;
}

const words = (text: string): string[] => text.split(/\s+/);

const TIMEOUTS = words("statement_timeout lock_timeout idle_in_transaction_session_timeout query_timeout");
const HONOURED = new Set([
  ...words("host port user password options application_name fallback_application_name ssl sslnegotiation"),
  ...words("sslmode sslrootcert sslcert sslkey sslpassword uselibpqcompat"),
  ...TIMEOUTS,
]);

/** The values that ask for what happens anyway, and those in the URLs of providers that are meant for other clients. */
const SATISFIED = new Map<string, RegExp>([
  ["client_encoding", /^(utf-?8|unicode)$/i],
  ["connect_timeout", /^\d+$/],
  ["load_balance_hosts", /^disable$/],
  ["pgbouncer", /^true$/],
  ["pool", /^true$/],
  ["replication", /^(0|false|off|no)$/],
  // `requirements.ts` refuses `strict` unless the certificate is verified.
  ["sslaccept", /^(strict|accept_invalid_certs)$/],
  ["sslcompression", /^0$/],
  ["sslsni", /^1$/],
  ["supa", /^/],
  ["target_session_attrs", /^(any|primary|read-write)$/],
]);

const UNSUPPORTED = "check its spelling, or remove it";

/** The other parameters of libpq 18, and common ones of other drivers. */
const REMEDIES: readonly (readonly [names: string, remedy: string, forParticipant?: string])[] = [
  ["passfile", "give the password, or set PGPASSFILE"],
  ["connect_timeout", "use connectTimeoutMs or --dial-timeout", "use the option connectionTimeoutMillis"],
  ["query_timeout socket_timeout pool_timeout", "use timeoutMs or --command-timeout", "use timeoutMs"],
  ["connection_limit pool_max_conns", "use maxConnections", "use the option max"],
  ["schema currentSchema search_path", "use the option schema of connect", "use options=-csearch_path%3DNAME"],
  ["keepalives keepalives_idle", "use a pool's keepAlive and keepAliveInitialDelayMillis"],
  ["keepalives_interval keepalives_count tcp_user_timeout", "pg has no such socket option, so remove it"],
  ["client_encoding", "connections always use UTF-8, so remove it"],
  ["target_session_attrs targetServerType load_balance_hosts", "Quorate needs the writable primary, so remove it"],
  ["requiressl sslaccept", "use sslmode"],
  ["gsslib gssdelegation krbsrvname", "pg has no GSSAPI, so encrypt with sslmode=verify-full"],
  [
    "oauth_issuer oauth_client_id oauth_client_secret oauth_scope scram_client_key scram_server_key",
    "log in with a password or a client certificate",
  ],
  ["replication sslcompression sslsni sslkeylogfile min_protocol_version max_protocol_version pgbouncer", "remove it"],
];

function remedyOf(name: string, purpose: Purpose): string | undefined {
  const [, remedy, forParticipant = remedy] = REMEDIES.find(([names]) => words(names).includes(name)) ?? [];
  return purpose === "store" ? remedy : forParticipant;
}

function isHonoured(name: string, value: unknown, purpose: Purpose): boolean {
  // The store's statements wait on the server on purpose, and each call has its own timeout.
  if (name === "query_timeout" && purpose === "store") return Number(value) === 0;
  return HONOURED.has(name) || isRequirement(name) || SATISFIED.get(name)?.test(String(value)) === true;
}

export function checkParameters(url: PostgresUrl, config: Config, purpose: Purpose): void {
  checkUrl(url, purpose);
  // A participant has checked the names of its options already.
  if (purpose === "store") checkPool(config);
  url.remove("replication");
  config["replication"] = undefined;
  for (const name of TIMEOUTS) {
    const value = url.get(name) ?? config[name];
    if (typeof value !== "string" || value === "") continue;
    // `pg` takes "5s" for 5 ms, and lets a query_timeout of "0" expire at once.
    const isLocal = name === "query_timeout";
    const isValid = isLocal ? Number(value) >= 0 : /^\s*\d+(\.\d*)?\s*(ms)?$/.test(value);
    if (!isValid) warnOf(name, "is ignored: give a number of milliseconds, without a unit");
    if (isValid && !(isLocal && Number(value) === 0)) continue;
    url.remove(name);
    config[name] = undefined;
  }
}

function checkUrl(url: PostgresUrl, purpose: Purpose): void {
  // If a password has an unencoded "?" or "&", its remainder looks like parameters.
  const passwordEnd = url.parameters.findLastIndex(
    ({ text }) => /@.*\//.test(text) || (text.includes("@") && !url.prefix.includes("@")),
  );
  let followsSecret = false;
  for (const [at, { name, value, text }] of url.parameters.entries()) {
    if (isHonoured(name, value, purpose) || (name === "schema" && purpose === "store")) {
      // The commands append credentials to override those of the URL.
      if (value !== (url.get(name) ?? "") && name !== "user" && name !== "password") {
        warnOf(name, "is repeated, and only its last value applies: give it once");
      }
    } else if (name !== "db" || !String(url).startsWith("socket:")) {
      const remedy = remedyOf(name, purpose);
      const mayBeSecret = followsSecret || at <= passwordEnd || !text.includes("=") || !/^[\w.;? -]{1,64}$/.test(name);
      if (remedy !== undefined || !mayBeSecret) warnOf(name, `is ignored: ${remedy ?? UNSUPPORTED}`);
      else
        warnOf(
          `number ${at + 1}`,
          `is ignored: percent-encode it if it is part of a password; otherwise ${UNSUPPORTED}`,
        );
    }
    followsSecret ||= SECRET_NAME.test(name);
  }
  if (url.fragment.includes("=")) warnOf('after "#"', 'is ignored: write "#" as %23');
}

/** A pool may carry options of its framework, so only the names of known parameters are reported. */
function checkPool(config: Config): void {
  for (const [name, value] of Object.entries(config)) {
    if (value === undefined || value === null || value === "") continue;
    const remedy = remedyOf(name, "store");
    if (remedy !== undefined && !isHonoured(name, value, "store")) warnOf(name, `is ignored: ${remedy}`);
  }
}
