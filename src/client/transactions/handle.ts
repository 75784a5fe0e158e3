/**
 * The handle that `tx.on(participant)` returns before the branch has begun. Its methods wait for the branch.
 *
 * Libraries probe objects for optional methods, so a handle has only the methods of the branch's own handle. Until that
 * exists they are known from `Participant.handleMethods`. Without that list, any name may turn out to be a method.
 */

import { invalidArgument } from "../../shared/arguments/check.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";
import type { Branch, Participant } from "./participant.ts";
import type { WorkCalls } from "./work-calls.ts";

type Method = (...given: unknown[]) => Promise<unknown>;

/** Not a plain object: Drizzle takes an empty one for its configuration, and opens a pool outside the transaction. */
class TransactionHandle {
  [method: string]: unknown;
}

export function handleOf(participant: Participant<object>, branch: Promise<Branch<object>>, calls: WorkCalls): object {
  const declared: readonly string[] | null = Array.isArray(participant.handleMethods)
    ? participant.handleMethods
    : null;
  const methods = new Map<string, Method>();
  let actual: object | null = null;
  branch.then(
    ({ handle }) => {
      actual = Object(handle) as object;
    },
    // The handle's calls report the failure.
    () => undefined,
  );

  const call = (name: string, given: unknown[]): Promise<unknown> => {
    const result: Promise<unknown> = calls.run(async () => {
      const { handle } = await branch;
      const found: unknown = Reflect.get(handle, name);
      if (typeof found === "function") return await Reflect.apply(found, handle, given);
      const problem = `${name} is not a method of the handle of ${participant.name}`;
      // A library that probed for a synchronous method discards this promise, which must not end the process.
      result.catch(() => undefined);
      warnOnce(`${problem}: list the methods in the participant's handleMethods`, "QUORATE_UNKNOWN_METHOD");
      throw invalidArgument(`${problem}: see that participant's documentation`);
    });
    return result;
  };
  const methodOf = (name: string): Method => {
    const method = methods.get(name) ?? ((...given) => call(name, given));
    methods.set(name, method);
    return method;
  };
  /** Null: not known until the branch has begun. */
  const isMethod = (name: string): boolean | null => {
    // Awaiting a handle gives the handle.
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
