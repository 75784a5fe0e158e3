/**
 * Refuses a URL that asks for more security than the connection would have. `mysql2` takes TLS settings only from `ssl`, as
 * an option or as JSON in the URL, and ignores the parameters of other drivers.
 */
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { keyOf, OFF, TLS_NAME } from "../../../shared/arguments/tls-names.ts";

type Ssl = Readonly<Record<string, unknown>>;

const VERIFY_NAME = /^(ssl)?(verify(server)?(cert(ificate)?|identity|ca)|rejectunauthorized)$/;
const OPTIONAL_VALUE = /^(allow|prefer|preferred|none)$/i;
/** The member of `ssl` that has the effect of a parameter. */
const MEMBERS: readonly (readonly [key: RegExp, member: string])[] = [
  [/^(ssl|tls)(ca|capath|cafile|rootcert)$/, "ca"],
  [/^(ssl|tls)key$/, "key"],
  [/^(ssl|tls)identity$/, "pfx"],
  [/^(ssl|tls)crl/, "crl"],
  [/^(ssl|tls)cipher/, "ciphers"],
  [/^(ssl|tls)versions?$/, "minVersion"],
];

/**
 * @param option the pool option `ssl`, which replaces the URL's
 * @throws QuorateError `INVALID_ARGUMENT`, which quotes no value
 */
export function checkUrlTls(url: string, option: unknown): void {
  const refuse = (problem: string): never => {
    const example = 'as in { uri, ssl: { ca, verifyIdentity: true } }, or ?ssl={"verifyIdentity":true}';
    throw invalidArgument(`mariadb: the URL ${problem}: give all TLS settings in ssl, ${example}`);
  };
  const inUrl = sslOf(URL.canParse(url) ? new URL(url).searchParams.get("ssl") : null);
  const ssl = option ? (sslOf(option) ?? {}) : inUrl;
  if (ssl === null && /^\s*(mysqls|mariadbs|\w+\+(ssl|tls)):/i.test(url))
    refuse("asks for TLS in its scheme, but the connection would be in plain text");
  if (ssl !== null && inUrl !== null && isWeaker(ssl, inUrl)) refuse("has an ssl that the weaker option ssl replaces");
  for (const [name, value] of parametersOf(url)) {
    const key = keyOf(name);
    if (!asksForTls(key, value)) continue;
    if (ssl === null) return refuse(`has ${name}, which asks for TLS, but the connection would be in plain text`);
    const lack = lackOf(key, value, ssl);
    if (lack !== undefined) refuse(`has ${name}, which mysql2 does not apply, and ssl ${lack}`);
  }
}

/** Returns null if TLS is off. Any other text than JSON names a profile of CAs, or makes `mysql2` throw. */
function sslOf(setting: unknown): Ssl | null {
  try {
    const ssl: unknown = typeof setting === "string" ? JSON.parse(setting) : setting;
    return ssl ? (Object(ssl) as Ssl) : null;
  } catch {
    return { ca: setting };
  }
}

/** Includes the parameters that follow a wrong separator, which no driver sees. */
function parametersOf(url: string): (readonly [name: string, value: string])[] {
  const [, ...parts] = url.replace(/^[^/]*\/\/[^/?#]*/, "").split(/[?&;#]/);
  return parts.flatMap((part) =>
    Array.from(new URLSearchParams(part), ([name, value]) => [name, part.includes("=") ? value : "true"] as const),
  );
}

function asksForTls(key: string, value: string): boolean {
  if (value === "" || OFF.test(value) || OPTIONAL_VALUE.test(value) || /^(ssldisabled|(skip|disable|no)ssl)$/.test(key))
    return false;
  return TLS_NAME.test(key) || VERIFY_NAME.test(key);
}

/** Says what `ssl` lacks to have the effect of a parameter. */
function lackOf(key: string, value: string, ssl: Ssl): string | undefined {
  const [, member] = MEMBERS.find(([name]) => name.test(key)) ?? [];
  if (member !== undefined) return ssl[member] ? undefined : `lacks ${member}`;
  // Prisma names the server's CA in `sslcert`, and other drivers the client's certificate.
  if (/^(ssl|tls)cert$/.test(key)) return ssl["cert"] || ssl["ca"] ? undefined : "lacks cert or ca";
  const demand = VERIFY_NAME.test(key) ? `verify ${key}` : value;
  if (!/^(verify|strict)/i.test(demand)) return undefined;
  if (ssl["rejectUnauthorized"] === false) return "does not verify the certificate";
  return /identity|full|strict/i.test(demand) && !ssl["verifyIdentity"] ? "lacks verifyIdentity" : undefined;
}

function isWeaker(ssl: Ssl, replaced: Ssl): boolean {
  if (ssl["rejectUnauthorized"] === false) return replaced["rejectUnauthorized"] !== false;
  return Object.entries(replaced).some(([name, value]) => name !== "rejectUnauthorized" && value && !ssl[name]);
}
