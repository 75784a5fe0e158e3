/** Ends a demonstration with an error, and so with exit code 1, if its result is not the one that it claims. */
import { inspect, isDeepStrictEqual } from "node:util";

export function check(holds: boolean, otherwise: string): asserts holds {
  if (!holds) throw new Error(`wrong result: ${otherwise}`);
}

export function checkEqual<T>(what: string, actual: T, expected: T): void {
  check(isDeepStrictEqual(actual, expected), `${what}: got ${show(actual)}, expected ${show(expected)}`);
}

function show(value: unknown): string {
  return typeof value === "bigint" ? String(value) : inspect(value, { breakLength: Infinity, compact: true });
}
