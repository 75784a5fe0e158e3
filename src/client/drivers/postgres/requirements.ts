/**
 * Refuses a connection that would be less secure than its settings ask, or would lead to another server or database.
 * The settings are read in any spelling and position, and compared with what `pg` has made of them.
 */
import tls, { type ConnectionOptions } from "node:tls";
import { keyOf, OFF, TLS_NAME } from "../../../shared/arguments/tls-names.ts";
import type { Origin, PostgresUrl } from "./url.ts";

type PoolOptions = Readonly<Record<string, unknown>>;

/** What `pg` will do. */
export interface Effective {
  readonly ssl: ConnectionOptions | false;
  readonly hosts: readonly string[];
  readonly database: string | undefined;
}

export interface Setting {
  readonly name: string;
  /** The name in lower case, without separators. */
  readonly key: string;
  readonly value: string;
  /** Whether it is one of the URL's parameters, and not an option or a part of another parameter. */
  readonly isParameter: boolean;
  readonly origin: Origin;
}

const FILE_NAME = /^ssl(rootcert|ca|cert|key|password|identity)$/;
/** Settings and values that do not demand TLS. */
const OPTIONAL_NAME = /^ssl(sni|compression|keylogfile|certmode|m(in|ax)protocolversion)$/;
const OPTIONAL_VALUE = /^(allow|prefer|preferred|postgres|none|accept_invalid_certs)$/i;

interface Rule {
  readonly isMet: (value: string, effective: Effective) => boolean;
  readonly problem: string;
}

const unsupported = (remedy: string, isMet: Rule["isMet"] = () => false): Rule => ({
  isMet,
  problem: `which pg does not apply: ${remedy}`,
});
const inTls =
  (isMet: (ssl: ConnectionOptions, value: string) => unknown): Rule["isMet"] =>
  (value, { ssl }) =>
    ssl === false || Boolean(isMet(ssl, value));
const elsewhere = (what: string, isMet: Rule["isMet"]): Rule => ({
  isMet,
  problem: `which is not applied and may name another ${what}: remove it to keep using the same ${what}, or put the ${what} into the URL itself to switch`,
});
const loopbackAsOne = (host: string): string => (/^(127\.0\.0\.1|::1)$/.test(host) ? "localhost" : host);

const DATABASE = elsewhere("database", (value, { database }) => value === database);
const REVOCATION = unsupported(
  "set ssl.crl in a pool",
  inTls(({ crl }) => crl),
);
const hasCertificate = ({ cert, pfx }: ConnectionOptions): boolean => Boolean(cert ?? pfx);

/** The settings that `pg` never reads. */
const RULES = new Map<string, Rule>([
  ["dbname", DATABASE],
  ["databasename", DATABASE],
  ["database", DATABASE],
  [
    "hostaddr",
    elsewhere(
      "server",
      (value, { hosts }) => value.split(",").map(loopbackAsOne).join() === hosts.map(loopbackAsOne).join(),
    ),
  ],
  ["service", elsewhere("server", () => false)],
  ["requireauth", unsupported("use channel_binding=require, or sslmode=verify-full")],
  ["requirepeer", unsupported("remove it, and restrict access to the socket's directory")],
  ["gssencmode", unsupported("encrypt with sslmode=verify-full", (value) => /^(disable|prefer|allow)$/i.test(value))],
  ["sslcrl", REVOCATION],
  ["sslcrldir", REVOCATION],
  ["sslidentity", unsupported("give the certificate in sslcert and sslkey", inTls(hasCertificate))],
  [
    "sslcertmode",
    unsupported(
      "a client certificate is sent only if sslcert is set, and the server asks for it",
      (value, { ssl }) => value === "allow" || (value === "disable" && (ssl === false || !hasCertificate(ssl))),
    ),
  ],
  [
    "sslminprotocolversion",
    unsupported(
      "set ssl.minVersion in a pool",
      inTls(({ minVersion = tls.DEFAULT_MIN_VERSION }, value) => minVersion.toLowerCase() >= value.toLowerCase()),
    ),
  ],
  [
    "sslmaxprotocolversion",
    unsupported(
      "set ssl.maxVersion in a pool",
      inTls(({ maxVersion = tls.DEFAULT_MAX_VERSION }, value) => maxVersion.toLowerCase() <= value.toLowerCase()),
    ),
  ],
]);

/** The option of `node:tls` that results from a file parameter, if `pg` finds it in the URL in exactly that spelling. */
const FILES = new Map<string, readonly [parameter: string, option: "ca" | "cert" | "key"]>([
  ["sslrootcert", ["sslrootcert", "ca"]],
  ["sslca", ["sslrootcert", "ca"]],
  ["sslcert", ["sslcert", "cert"]],
  ["sslkey", ["sslkey", "key"]],
]);
/** The members of a pool's `ssl` that must not be lost when its URL replaces that object. */
const RESTRICTIONS = ["ca", "cert", "pfx", "crl", "minVersion", "ciphers", "secureContext"] as const;

/** Whether this module alone decides about the parameter, which therefore needs no warning. */
export function isRequirement(name: string): boolean {
  return RULES.has(keyOf(name)) || keyOf(name) === "channelbinding";
}

/** Returns the settings that concern security or the target. `url` must not have been edited. */
export function requirementsOf(url: PostgresUrl, options: PoolOptions): Setting[] {
  const inPool = Object.entries(options)
    // `pg` applies a pool's database, unless it is only the fallback for a URL.
    .filter(([name, value]) => name !== "database" && /^(string|number|boolean)$/.test(typeof value))
    .map(([name, value]) => ({ name, value: String(value), isParameter: false, origin: "pool" as const }));
  const inUrl = [...url.parameters, ...url.misplaced()].map((parameter) => ({
    name: parameter.name,
    value: /^(ssl|tls)$/i.test(parameter.text) ? "true" : parameter.value,
    isParameter: url.parameters.includes(parameter),
    origin: "URL" as const,
  }));
  return [...inPool, ...inUrl]
    .map((setting) => ({ ...setting, key: keyOf(setting.name) }))
    .filter(({ name, key, value }) => value !== "" && (isRequirement(name) || TLS_NAME.test(key)));
}

/** @throws QuorateError `INVALID_ARGUMENT`, which quotes no value */
export function checkRequirements(
  url: PostgresUrl,
  settings: readonly Setting[],
  options: PoolOptions,
  effective: Effective,
): void {
  const isDisabled = settings.some(({ name, value }) => /^(sslmode|PGSSLMODE)$/.test(name) && value === "disable");
  for (const setting of settings) {
    const rule = RULES.get(setting.key);
    const problem =
      rule?.isMet(setting.value, effective) === false ? rule.problem : tlsProblem(setting, effective, isDisabled);
    if (problem !== undefined) throw url.invalid(`has ${setting.name}, ${problem}`, setting.origin);
  }
  const given = options["ssl"] as ConnectionOptions | null | undefined;
  if (typeof given !== "object" || given === null) return;
  const { ssl } = effective;
  const isLost =
    ssl === false ||
    (given.rejectUnauthorized !== false &&
      (ssl.rejectUnauthorized === false || RESTRICTIONS.some((name) => given[name] && !ssl[name])));
  if (isLost) throw url.invalid("replaces the pool's ssl with weaker settings: give all TLS settings in one of them");
}

function tlsProblem(
  { name, key, value, isParameter }: Setting,
  { ssl }: Effective,
  isDisabled: boolean,
): string | undefined {
  if (!TLS_NAME.test(key) || OFF.test(value) || OPTIONAL_NAME.test(key) || OPTIONAL_VALUE.test(value)) return undefined;
  const remedy = "give sslmode=verify-full as a parameter of the URL, and remove what contradicts it";
  if (ssl === false) {
    // As in libpq, sslmode=disable leaves the files unused.
    if (isDisabled && (FILE_NAME.test(key) || RULES.has(key))) return undefined;
    return `which asks for TLS, but the connection would be in plain text: ${remedy}`;
  }
  if (/^(verify|strict)/i.test(value) && !FILE_NAME.test(key) && ssl.rejectUnauthorized === false)
    return `which asks to verify the certificate, but it would not be verified: ${remedy}`;
  const [parameter, option] = FILES.get(key) ?? [];
  if (option === undefined || (isParameter && name === parameter) || ssl[option]) return undefined;
  return `which pg does not apply: give ${parameter} as a parameter of the URL`;
}
