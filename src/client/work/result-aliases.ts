/**
 * Adds the current name of a renamed field to a result. It is not enumerable, so programs that compare, serialize or
 * sum the fields of a result see the same fields as before the rename.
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
