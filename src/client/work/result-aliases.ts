/**
 * Adds the current name of a renamed field to a result. It is not enumerable, so code that compares, serializes or sums
 * the fields of a result sees only the older name.
 *
 * A method that returns such a result has two overloads, so that callers can rely on the field while stubs may omit it.
 * A call resolves to the first, whose result is a type parameter. TypeScript erases that parameter when it compares a
 * stub with the overloads, which leaves the second to check the stub. Both declare the parameter, or a stub's arguments
 * would get no contextual types.
 */

/**
 * The result of a stub, which may omit the field `Name`. Types that are derived from the method can still read it. Only
 * declaration files need this name.
 */
// oxlint-disable-next-line typescript/no-explicit-any -- only `any` lets an optional field be read as if it were required
export type StubResult<Result, Name extends keyof Result> = Omit<Result, Name> & { readonly [Field in Name]?: any };

/**
 * A complete `Result` for a call, and a `StubResult` for a stub; see `HandlerArgument` for `Use`. Unlike two overloads, it
 * leaves the method callable on a union of queues. Only declaration files need this name.
 */
export type ResultFor<Result, Name extends keyof Result, Extra, Use extends string> =
  | (Required<Result> & NoInfer<Extra>)
  | { readonly call: never; readonly [use: string]: StubResult<Result, Name> }[Use];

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
