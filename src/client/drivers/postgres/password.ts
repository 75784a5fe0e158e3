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

/** The functions that `recordPasswordErrors` has installed, and the exceptions that have passed through them. */
const recorders = new WeakSet<object>();
const recorded = new WeakSet<object>();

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
  if (typeof client.password === "function")
    client.password = rethrowing(client.password as PasswordFunction, passwordFailed);
}

/**
 * Wraps the password function of an application's pool, because nothing else tells its exceptions from those of `pg`.
 * The application's own queries still get the original exception.
 */
export function recordPasswordErrors(pool: object): void {
  const { options } = pool as { readonly options?: Login };
  if (typeof options?.password !== "function" || recorders.has(options.password)) return;
  const recorder = rethrowing(options.password as PasswordFunction, (error) => {
    recorded.add(Object(error) as object);
    return error;
  });
  recorders.add(recorder);
  Reflect.set(options, "password", recorder);
}

/** Returns an error of `pool.connect()`, or its replacement if it came from a function that is being recorded. */
export function withoutPassword(pool: object, error: unknown): unknown {
  const { options } = pool as { readonly options?: Login };
  if (typeof options?.password !== "function") return error;
  // A string cannot be recorded, but `pg` itself throws only errors.
  if (!isError(error) || recorded.has(error)) return passwordFailed(error);
  // The pool wraps an error that coincides with its timeout.
  return recorded.has(error.cause as object) ? passwordFailed(error.cause) : error;
}

function passwordFailed(error: unknown): Error {
  return new Error(`the password function threw ${kindOf(error)}: log the error in the function to see its message`);
}

function rethrowing(password: PasswordFunction, convert: (error: unknown) => unknown): PasswordFunction {
  return async function (this: unknown, ...parameters: unknown[]): Promise<unknown> {
    try {
      return await password.apply(this, parameters);
    } catch (error) {
      throw convert(error);
    }
  };
}
