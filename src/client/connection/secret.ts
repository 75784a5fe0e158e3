/** Passwords and tokens that the application supplies through a function, so that it can rotate them. */
import type { Clock } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import type { Rule } from "../../shared/arguments/check.ts";

/** A secret, or a function that returns the current one. */
export type Secret = string | (() => string | Promise<string>);

const TIMEOUT_MS = 5_000;

/** Also accepts a function in place of the value. */
export function orFunction(inner: Rule): Rule {
  return (value, call, name) => (typeof value === "function" ? value : inner(value, call, name));
}

/** Returns the code or class of an error. Its message may quote a secret, as that of `JSON.parse` does. */
export function kindOf(error: unknown): string {
  if (!isError(error)) return `a value of type ${typeof error}`;
  return "code" in error && typeof error.code === "string" ? error.code : error.name;
}

/**
 * Returns the current value of the option `name`.
 * @throws QuorateError AUTH_FAILED if its function throws, hangs or returns no string
 */
export async function currentSecret(secret: Secret, name: string, clock: Clock): Promise<string> {
  if (typeof secret === "string") return secret;
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const fail = (problem: string): void =>
    reject(new QuorateError("AUTH_FAILED", GrpcStatus.invalidArgument, `the ${name} function ${problem}`));
  const timer = clock.after(TIMEOUT_MS, () => fail(`did not return within ${TIMEOUT_MS} ms: cache the secret`));
  new Promise<unknown>((returned) => returned(secret())).then(
    (value) => (typeof value === "string" ? resolve(value) : fail(`returned ${typeof value}: return a string`)),
    (error: unknown) => fail(`threw ${kindOf(error)}: log the error in the function to see its message`),
  );
  return await promise.finally(() => timer.cancel());
}
