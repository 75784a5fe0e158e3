/**
 * The handle that `tx.on(participant)` returns before the branch has begun. Its methods wait for the branch.
 *
 * Libraries probe objects for optional methods, so this handle exposes only the methods of the branch's own handle.
 * Until the branch has begun, their names come from `Participant.handleMethods`. Without that list, every name is
 * treated as a possible method.
 */

import { invalidArgument } from "../shared/arguments/check.ts";
import type { InFlightCalls } from "./handle-calls.ts";
import type { Branch, Participant } from "./participant.ts";

type Method = (...args: unknown[]) => Promise<unknown>;
type Callback = (error: unknown) => unknown;

/**
 * The `handleMethods` of the SQL participants. Unlike a driver's `query`, a handle's `query` does not accept a
 * callback.
 */
export const SQL_METHODS: readonly string[] = Object.freeze(["query"]);

/**
 * Handles must not be plain objects. Drizzle would treat an empty one as its configuration, and open a pool outside the
 * transaction.
 */
class TransactionHandle {
  [method: string]: unknown;
}

export function handleOf(
  participant: Participant<object>,
  branch: Promise<Branch<object>>,
  calls: Pick<InFlightCalls, "run">,
): object {
  const declared: readonly string[] | null = Array.isArray(participant.handleMethods)
    ? participant.handleMethods
    : null;
  const methods = new Map<string, Method>();
  let actual: object | null = null;
  branch.then(
    ({ handle }) => {
      actual = Object(handle) as object;
    },
    // Ignore a failure to begin the branch here, because every call on the handle reports it.
    () => undefined,
  );

  const call = (name: string, args: unknown[]): Promise<unknown> => {
    const onError = declared === SQL_METHODS ? callbackOf(args) : undefined;
    const result: Promise<unknown> = calls.run(async () => {
      const { handle } = await branch;
      if (onError !== undefined) throw callbackRefused(participant.name);
      const method: unknown = Reflect.get(handle, name);
      if (typeof method === "function") return await Reflect.apply(method, handle, args);
      // A library that expects a synchronous method discards this promise. Its rejection must not crash the process.
      result.catch(() => undefined);
      throw invalidArgument(
        `${name} is not a method of the handle of ${participant.name}: see that participant's documentation, or list its methods in handleMethods`,
      );
    });
    // A caller that passes a callback usually discards the promise, and would wait for the callback forever.
    if (onError !== undefined) result.catch(onError);
    return result;
  };
  const methodOf = (name: string): Method => {
    const method = methods.get(name) ?? ((...args) => call(name, args));
    methods.set(name, method);
    return method;
  };
  /** Returns whether `name` is a method of the handle, or null if that is unknown until the branch has begun. */
  const isMethod = (name: string): boolean | null => {
    // A handle must not be thenable, so that awaiting it yields the handle itself.
    if (name === "then" || name in Object.prototype) return false;
    if (actual !== null) return typeof Reflect.get(actual, name) === "function";
    return declared !== null || name === "toJSON" ? false : null;
  };

  const target = new TransactionHandle();
  for (const name of declared ?? []) if (name !== "then") target[name] = methodOf(name);
  return new Proxy(Object.freeze(target), {
    get: (own, key) =>
      typeof key === "symbol" || key in own || isMethod(key) === false ? Reflect.get(own, key) : methodOf(key),
    has: (own, key) => key in own || (typeof key === "string" && isMethod(key) === true),
  });
}

/** Returns the callback among a call's arguments, if any. `pg` also accepts it as a field of the first argument. */
function callbackOf(args: readonly unknown[]): Callback | undefined {
  const { callback }: { readonly callback?: unknown } = Object(args[0]);
  return [...args, callback].find((argument): argument is Callback => typeof argument === "function");
}

function callbackRefused(participant: string): Error {
  return invalidArgument(
    `${participant}: query takes no callback, so the statement was not run: await its result instead`,
  );
}
