/** Reconciles a URL's TLS parameters with a pool's `ssl` and the option `tls`. `pg` interprets `sslmode` and reads the files. */
import { type ConnectionOptions, checkServerIdentity, createSecureContext, type SecureContext } from "node:tls";
import { OFF } from "../../../shared/arguments/tls-names.ts";
import { Trust } from "../../../shared/node/trust.ts";
import { grpcSettings, type TlsOptions } from "../../connection/grpc/options.ts";
import { encryptionOf, expectServer } from "../../connection/grpc/tls.ts";
import type { Config } from "./parameters.ts";
import type { Setting } from "./requirements.ts";
import { type PostgresUrl, warnOf } from "./url.ts";

/** Returns the TLS settings for a host, given those that `pg` has derived. */
export type SslOverride = (derived: ConnectionOptions, host: string) => ConnectionOptions;

const FILES = ["sslrootcert", "sslcert", "sslkey"];
const ON = /^(1|true|on|yes|required?|verify-full)$/i;
const STRICTER =
  "is treated as verify-full, which needs TLS and checks the certificate and the host name: use verify-full, no-verify or disable";

/** Edits `url` and `config` so that `pg` understands them. Returns what must still be set on each client. */
export function applyTls(
  url: PostgresUrl,
  config: Config,
  tls: TlsOptions | undefined,
  variables: readonly Setting[],
): SslOverride | undefined {
  const negotiation = url.get("sslnegotiation");
  if (negotiation !== undefined) config["sslnegotiation"] = negotiation;
  // In a URL, it would make `pg` discard `config.ssl`.
  url.remove("sslnegotiation");
  if (tls !== undefined) return fromOption(url, config, tls);
  const isSystem = url.get("sslrootcert") === "system";
  if (isSystem) {
    if (/^(disable|no-verify)$/.test(url.get("sslmode") ?? "")) {
      const [ca, mode] = ["sslrootcert", "sslmode"].map((name) => variables.find(({ key }) => key === name)?.name);
      if (ca === undefined && mode === undefined)
        throw url.invalid("has sslrootcert=system, but its sslmode checks no certificate: use sslmode=verify-full");
      const problem = `has ${ca ?? mode}, but ${ca ?? "sslrootcert"}=system needs ${mode ?? "sslmode"}=verify-full`;
      throw url.invalid(problem, "environment");
    }
    url.remove("sslrootcert", "uselibpqcompat");
  }
  checkMode(url);
  if (isSystem) url.set("sslmode", "verify-full");
  normalizeSsl(url, config);
  if (negotiation === "direct") config["ssl"] ||= true;
  const passphrase = url.get("sslpassword") ?? (config["sslpassword"] as string | undefined);
  if (!isSystem) return passphrase === undefined ? undefined : (derived) => ({ passphrase, ...derived });
  const ca = systemCas();
  // Parsing all CAs is slow, but a client certificate is read for each connection, so that it can be renewed.
  let shared: SecureContext | undefined;
  return (derived) =>
    derived.cert === undefined
      ? { secureContext: (shared ??= createSecureContext({ ca })) }
      : { ...derived, ca, passphrase };
}

/** Includes Node's CAs, because a small container image has no others. */
function systemCas(): string {
  return [...new Set([...Trust.system().anchors, ...Trust.default().anchors].map(String))].join("\n");
}

function checkMode(url: PostgresUrl): void {
  const mode = url.get("sslmode");
  if (mode === undefined || /^(disable|require|verify-full)$/.test(mode)) return;
  const isLibpq = url.get("uselibpqcompat") === "true";
  if (isLibpq && mode === "prefer") warnOf("sslmode=prefer", "never falls back to plain text: use require or disable");
  else if (isLibpq && mode === "no-verify") warnOf("sslmode=no-verify", "is ignored with uselibpqcompat: use require");
  else if (mode !== (isLibpq ? "verify-ca" : "no-verify")) warnOf("sslmode", STRICTER);
}

/** With any text that it does not know in `ssl`, `pg` throws from a socket's listener, which ends the process. */
function normalizeSsl(url: PostgresUrl, config: Config): void {
  const normalized = (value: string): boolean | "no-verify" => {
    if (value === "no-verify") return value;
    if (/^(allow|prefer|verify-ca)$/.test(value)) warnOf("ssl", STRICTER);
    else if (!ON.test(value) && !OFF.test(value)) throw url.invalid("has an invalid ssl: use true, false or no-verify");
    return !OFF.test(value);
  };
  const [inUrl, inPool] = [url.get("ssl"), config["ssl"]];
  const winner = ["sslmode", ...FILES, "ssl"].find((name) => url.get(name) !== undefined);
  if (winner === undefined) {
    if (inPool && (typeof inPool === "string" || typeof inPool === "number"))
      config["ssl"] = normalized(String(inPool));
    return;
  }
  const isOff = winner === "ssl" ? OFF.test(inUrl ?? "") : url.get("sslmode") === "disable";
  if (inPool !== undefined && inPool !== null && inPool !== !isOff) {
    warnOf("ssl", `of the pool is ignored, because its URL has ${winner}: give all TLS settings in one of them`);
  }
  if (inUrl === undefined) return;
  if (winner === "ssl") url.set("ssl", String(normalized(inUrl) || 0));
  else if (!(isOff ? OFF : ON).test(inUrl))
    warnOf("ssl", `is ignored, because the URL has ${winner}: use only sslmode`);
}

function fromOption(url: PostgresUrl, config: Config, tls: TlsOptions): SslOverride {
  if (url.get("sslmode") === "disable" || /^(0|false)$/.test(url.get("ssl") ?? "")) {
    throw url.invalid("turns TLS off, but tls is set: remove one of them");
  }
  if (url.get("sslrootcert") === "system" && !tls.ca && tls.insecureSkipVerify !== true) {
    tls = { ...tls, ca: systemCas() };
    url.remove("sslrootcert");
  }
  const file = FILES.find((name) => url.get(name) !== undefined);
  if (file !== undefined) throw url.invalid(`has ${file}, but tls is set: give all certificates in one of them`);
  const encryption = encryptionOf(grpcSettings({ tls }).tls ?? {});
  const { serverName, insecureSkipVerify } = encryption;
  const agrees = insecureSkipVerify ? /^(1|true|require|no-verify)$/ : ON;
  for (const name of ["ssl", "sslmode", "sslpassword", "uselibpqcompat"]) {
    const value = url.get(name);
    if (value !== undefined && !(/^ssl(mode)?$/.test(name) && agrees.test(value))) {
      warnOf(name, "is ignored, because tls is set: remove one of them");
    }
    url.remove(name);
  }
  config["ssl"] = true;
  return (_, host) => ({
    secureContext: encryption.context,
    ...expectServer(serverName),
    rejectUnauthorized: !insecureSkipVerify,
    // `pg` replaces `servername` with a host name, and its older versions check an IP address as "localhost".
    checkServerIdentity: (_name, certificate) => checkServerIdentity(serverName ?? host, certificate),
  });
}
