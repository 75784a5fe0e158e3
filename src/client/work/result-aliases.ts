/**
 * Adds the current name of a renamed field to a result. It is not enumerable, so code that compares, serializes or sums
 * the fields of a result sees only the older name.
 */

export function withAlias<Result extends object, Name extends string, Value>(
  result: Result,
  name: Name,
  value: Value,
): Result & Readonly<Record<Name, Value>> {
  return Object.defineProperty(result, name, { value, writable: true, configurable: true }) as Result &
    Record<Name, Value>;
}

export function withMessageId<Result extends { readonly token: string }>(
  result: Result,
): Result & { readonly messageId: string } {
  return withAlias(result, "messageId", result.token);
}
