/**
 * libpq's environment variables for security, which count like its parameters. Of these, `pg` reads only `PGSSLMODE`, and
 * only in some cases. As in libpq, a parameter overrides its variable.
 */
import { isError } from "../../../errors.ts";
import { keyOf, OFF } from "../../../shared/arguments/tls-names.ts";
import type { TlsOptions } from "../../connection/grpc/options.ts";
import type { Setting } from "./requirements.ts";
import type { PostgresUrl } from "./url.ts";

/** Each sets the parameter whose key follows `PG`. */
const VARIABLES = `PGSSLMODE PGREQUIRESSL PGSSLROOTCERT PGSSLCERT PGSSLKEY PGSSLCERTMODE PGSSLCRL PGSSLCRLDIR
  PGSSLMINPROTOCOLVERSION PGSSLMAXPROTOCOLVERSION PGCHANNELBINDING PGREQUIREAUTH PGREQUIREPEER PGGSSENCMODE`.split(
  /\s+/,
);

/** The parameters that name files, and the members of the option `tls` that override them. */
const FILES = new Map<string, "ca" | "cert" | "key">([
  ["sslrootcert", "ca"],
  ["sslcert", "cert"],
  ["sslkey", "key"],
]);

/** Returns the settings of the variables that nothing in `given` or `tls` overrides. */
export function environmentSettings(given: readonly Setting[], tls?: TlsOptions): Setting[] {
  const overridden = new Set(given.map(({ key }) => key));
  for (const [key, option] of FILES) if (tls?.[option]) overridden.add(key);
  const inUrl = given.find(({ name, isParameter }) => name === "ssl" && isParameter);
  if (inUrl !== undefined) overridden.add("sslmode");
  if (inUrl !== undefined && OFF.test(inUrl.value)) for (const key of FILES.keys()) overridden.add(key);
  if (overridden.has("sslmode") || process.env["PGSSLMODE"]) overridden.add("requiressl");
  return VARIABLES.flatMap((name): Setting[] => {
    const [key, value] = [keyOf(name).slice(2), process.env[name]];
    return value && !overridden.has(key) ? [{ name, key, value, isParameter: false, origin: "environment" }] : [];
  });
}

/**
 * Writes the variables that name files into the URL, where `pg` applies them. Returns the other settings.
 * Call it only if the URL alone configures TLS.
 */
export function applyFiles(url: PostgresUrl, settings: readonly Setting[]): readonly Setting[] {
  const files = settings.filter(({ key }) => FILES.has(key));
  const mode = url.get("sslmode") ?? settings.find(({ key }) => key === "sslmode")?.value;
  if (files.length === 0 || mode === "disable") return settings;
  for (const { key, value } of files) url.set(key, value);
  // With a file in the URL, `pg` ignores PGSSLMODE, and verifies the certificate.
  if (mode === "no-verify") url.set("sslmode", mode);
  return settings.filter((setting) => !files.includes(setting));
}

/** Matches the code and message of a failure to set up TLS. */
const TLS_FAILURE = /^(\w*CERT|UNABLE_TO_|ERR_(SSL|OSSL|TLS)_)|\b(SSL|TLS|certificate|no encryption)\b/;

/** Adds the variables to the message of a TLS failure, whose cause the URL and the options would not show. Returns `error`. */
export function nameVariables(error: unknown, variables: readonly Setting[]): unknown {
  if (variables.length === 0 || !isError(error)) return error;
  if (TLS_FAILURE.test(`${String(Reflect.get(error, "code"))} ${error.message}`))
    error.message += ` (the environment sets ${variables.map(({ name }) => name).join(" and ")})`;
  return error;
}
