/** Implements libpq's `channel_binding`. `pg` binds only if the server offers it, and otherwise logs in all the same. */
import type { DriverClient } from "./pg-client.ts";
import type { Effective, Setting } from "./requirements.ts";
import type { PostgresUrl } from "./url.ts";

/** The strictest first. */
const MODES = ["require", "prefer", "disable"] as const;
export type BindingMode = (typeof MODES)[number];

const BOUND = "SCRAM-SHA-256-PLUS";

/** @throws QuorateError `INVALID_ARGUMENT` */
export function bindingModeOf(url: PostgresUrl, settings: readonly Setting[]): BindingMode | undefined {
  const values = settings.filter(isBinding).map(({ value }) => value.toLowerCase());
  if (values.some((value) => !MODES.some((mode) => mode === value)))
    throw invalid(url, settings, (name) => `has an invalid ${name}: use require, prefer or disable`);
  return MODES.find((mode) => values.includes(mode));
}

/** @throws QuorateError `INVALID_ARGUMENT` if no server could meet `channel_binding=require` */
export function checkCanBind(
  url: PostgresUrl,
  settings: readonly Setting[],
  sample: DriverClient,
  { ssl }: Effective,
): void {
  const needs = (what: string): Error => invalid(url, settings, (name) => `has ${name}=require, which needs ${what}`);
  if (sample.enableChannelBinding === undefined) throw needs("pg 8.14 or later, without pg.native: upgrade pg");
  if (ssl === false) throw needs("TLS: add sslmode=verify-full");
}

function isBinding({ key }: Setting): boolean {
  return key === "channelbinding";
}

function invalid(url: PostgresUrl, settings: readonly Setting[], problem: (name: string) => string): Error {
  const variable = settings.find((setting) => isBinding(setting) && setting.origin === "environment");
  return url.invalid(problem(variable?.name ?? "channel_binding"), variable?.origin);
}

/** Call it before `connect()`, so that its listeners precede those of `pg`. */
export function bindChannel(client: DriverClient, mode: BindingMode | undefined): void {
  if (mode === undefined) return;
  if (client.enableChannelBinding !== undefined)
    client.enableChannelBinding = mode !== "disable" && client.ssl !== false;
  if (mode !== "require") return;
  const { connection } = client;
  const refuse = (what: string): void => {
    // `pg` still handles this message, but cannot send its response.
    connection.stream.destroy();
    connection.removeAllListeners("readyForQuery");
    const remedy = "use scram-sha-256 in pg_hba.conf and no pooler that cannot bind, or set channel_binding=prefer";
    const error = new Error(`channel_binding is required, but the server ${what}: ${remedy}`);
    // Callers treat it like the server's refusal of a login.
    connection.emit("error", Object.assign(error, { code: "28000", severity: "FATAL" }));
  };
  let isBound = false;
  connection.on("authenticationCleartextPassword", () => refuse("asked for the password in clear text"));
  connection.on("authenticationMD5Password", () => refuse("asked for an MD5 password"));
  connection.on("authenticationSASL", ({ mechanisms }: { readonly mechanisms: readonly string[] }) => {
    if (!mechanisms.includes(BOUND)) refuse(`does not offer ${BOUND}`);
  });
  // `pg` checks the server's signature next, and discards the session.
  connection.on("authenticationSASLFinal", () => {
    isBound = client.saslSession?.mechanism === BOUND;
  });
  for (const event of ["authenticationOk", "readyForQuery"]) {
    connection.once(event, () => {
      if (!isBound) refuse("accepted the login without it");
    });
  }
}
