/** A pool's password function. `pg` passes on its exception, whose message and properties may contain a secret. */
import { isError } from "../../../errors.ts";
import { kindOf } from "../../connection/secret.ts";
import type { DriverClient } from "./pg-client.ts";
import { warnOf } from "./url.ts";

type PasswordFunction = (this: unknown, ...parameters: unknown[]) => unknown;

interface Login {
  readonly connectionString?: unknown;
  readonly password?: unknown;
}

/** Messages of `pg` and of sockets, which hold no secret. */
const HARMLESS =
  /^(?:(?:connect|getaddrinfo|read) E[A-Z_]+(?: \S+)?|(?:Connection terminated|timeout ex|Cannot use a pool|The server does not support SSL)[a-z ]*)$/;

/** `pg` prefers the URL's password to the option, even if the URL has none. */
export function warnIfPasswordDisplaced(options: unknown): void {
  const { connectionString, password } = Object(options) as Login;
  if (typeof password !== "function" || typeof connectionString !== "string" || connectionString === "") return;
  // With only a socket's path, `pg` keeps the enumerable options. A pool's password is not one of them.
  if (connectionString.startsWith("/") && Object.keys(options as object).includes("password")) return;
  const remedy = "replace the URL with the options host, port, user, database and ssl";
  warnOf("password", `is a function, which pg never calls if connectionString is set: ${remedy}`);
}

/** Replaces the exceptions of the password function, in a client that Quorate has created. */
export function hidePasswordErrors(client: DriverClient): void {
  if (typeof client.password !== "function") return;
  const password = client.password as PasswordFunction;
  client.password = async function (this: unknown, ...parameters: unknown[]): Promise<unknown> {
    try {
      return await password.apply(this, parameters);
    } catch (error) {
      throw redacted("the password function", error);
    }
  };
}

/**
 * Redacts an error of `connect()` on an application's pool that has a password function. Nothing tells that function's
 * exceptions from those of `pg`, so only the server's errors and known messages are kept.
 */
export function withoutPassword(pool: object, error: unknown): unknown {
  const { options } = pool as { readonly options?: Login };
  if (typeof options?.password !== "function") return error;
  if (isError(error) && "severity" in error && /^[0-9A-Z]{5}$/.test(kindOf(error))) return error;
  const isHarmless = isError(error) && HARMLESS.test(error.message);
  const shown = isHarmless ? new Error(error.message) : redacted("pg or the password function", error);
  return isError(error) && "code" in error ? Object.assign(shown, { code: kindOf(error) }) : shown;
}

function redacted(source: string, error: unknown): Error {
  return new Error(`${source} threw ${kindOf(error)}: log the error in the function to see its message`);
}
