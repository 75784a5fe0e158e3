/** Arguments that the database participants share, and their validation. */

import type { CallOptions } from "../../client/connection/store.ts";
import { checkOptions, invalidArgument, MISPLACED, type Rule, rule, type Spec } from "../../shared/arguments/check.ts";
import { isPlainObject } from "../../shared/arguments/describe.ts";
import { intendedOption, isWithinEdits, stem } from "../../shared/arguments/near-miss.ts";
import * as is from "../../shared/arguments/rules.ts";

/** Validates a whole number. Both drivers also accept numeric strings, such as values from environment variables. */
export const wholeNumber: Rule = rule("a whole number", (value) => /^\d*$/.test(String(value)));

/** The pool options whose misspellings are refused: those that Quorate documents, and those for TLS. */
export interface PoolOptionNames<Options> {
  readonly spec: Spec<Options>;
  /** Maps option names of other drivers to the equivalent option of this driver. */
  readonly synonyms: Readonly<Record<string, keyof Options & string>>;
}

/**
 * Validates pool options, because a driver ignores a misspelled option, and then connects to its default server or without
 * TLS. Options that resemble none of `spec` are left to the driver, whose later versions add some.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function checkPoolOptions<Options extends object>(
  call: string,
  options: Options,
  { spec, synonyms }: PoolOptionNames<Options>,
): void {
  if (typeof options !== "object" || options === null || "query" in options) {
    throw invalidArgument(
      `${call}: source is not a pool: give a pool (not a single connection), pool options or a URL`,
    );
  }
  const isolationAdvice = `pass it as the third argument: ${call}(name, source, { isolation })`;
  const advice: Record<string, string> = { isolation: isolationAdvice, isolationlevel: isolationAdvice };
  for (const [wrong, right] of Object.entries(synonyms)) advice[stem(wrong)] = `use ${right}`;
  const names = Object.keys(spec);
  const others: Record<string, Rule> = {};
  for (const key in options) {
    if (names.includes(key)) continue;
    if (isMeantForTls(key) && intendedOption(key, names) === undefined) advice[stem(key)] = TLS_ADVICE;
    // `password2` is not a misspelling: it is the second factor of a login.
    const isMisspelled = intendedOption(key, names) !== undefined && !/^password\d$/.test(key);
    if (!isMisspelled && !Object.hasOwn(advice, stem(key))) others[key] = is.anything;
  }
  checkOptions(call, options, { ...spec, ...others, [MISPLACED]: advice });
}

const TLS_ADVICE = "use ssl, which takes the options of node:tls, as in ssl: { ca, rejectUnauthorized }";

/** Whether `key` is another name for `ssl`, or belongs inside it. */
function isMeantForTls(key: string): boolean {
  const name = stem(key);
  return (
    /^(use|require|enable|force)?(ssl|tls)|^(ca|cert|key|pfx|secure|encrypt|rejectunauthorized)$/.test(name) ||
    isWithinEdits(name, "ssl", 1) ||
    isWithinEdits(name, "tls", 1)
  );
}

/**
 * Checks the arguments of a handle's `query`.
 * @param field the property of the driver's query objects that holds the SQL text
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function checkQuery(
  query: unknown,
  field: "text" | "sql",
  values: unknown,
  options: CallOptions | undefined,
): { readonly sql: string; readonly strings: readonly string[]; readonly call: CallOptions } {
  const queryObject = (typeof query === "object" && query !== null ? query : { [field]: query }) as Record<
    string,
    unknown
  >;
  const sql = is.text(queryObject[field], "query", field) as string;
  const parameters = values ?? queryObject["values"] ?? [];
  const canBeNamed = field === "sql" && isPlainObject(parameters);
  if (!canBeNamed && !(typeof parameters === "object" && Symbol.iterator in parameters)) {
    throw invalidArgument(
      `query: values is of type ${typeof parameters}: give an array with one value per placeholder`,
    );
  }
  const strings = Object.values(parameters)
    .flat(Number.POSITIVE_INFINITY)
    .flatMap((value: unknown) => (field === "sql" && value && isPlainObject(value) ? Object.values(value) : [value]))
    .filter((value) => typeof value === "string");
  for (const value of strings) is.text(value, "query", "a value");
  return { sql, strings, call: checkOptions("query", options, is.CALL) };
}
