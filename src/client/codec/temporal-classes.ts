/** The registration of `Temporal`'s classes. */

import { badValue } from "../../shared/arguments/check.ts";
import type { Classes, ClassOptions } from "../../shared/arguments/classes.ts";
import { tagOf } from "../../shared/arguments/describe.ts";

const NAMES = [
  "Duration",
  "Instant",
  "PlainDate",
  "PlainDateTime",
  "PlainMonthDay",
  "PlainTime",
  "PlainYearMonth",
  "ZonedDateTime",
];

interface TemporalClass {
  readonly prototype: object;
  from(text: string, options?: { readonly offset: "use" }): object;
}

/**
 * Returns the entries of the client option `classes` for the eight classes of `Temporal`, under names such as
 * `Temporal.PlainDate`. Their values then keep their class everywhere, also in results.
 * @param temporal the `Temporal` whose instances are created, such as that of a polyfill. Default: the global one.
 * @throws QuorateError `INVALID_ARGUMENT` if there is no `Temporal`
 * @example
 * ```ts
 * const q = await connect(url, { classes: { ...temporalClasses() } });
 * ```
 */
export function temporalClasses(temporal: object = Reflect.get(globalThis, "Temporal")): Classes {
  const entries = NAMES.map((name): [string, ClassOptions] => {
    const type: TemporalClass | undefined = Reflect.get(Object(temporal), name);
    if (typeof type?.from !== "function")
      throw badValue(temporal, "temporalClasses", "temporal", "give the Temporal of this runtime or of a polyfill");
    const tag = `Temporal.${name}`;
    return [tag, { class: type, is: (value) => tagOf(value) === tag, fromJSON: (text) => parse(type, text) }];
  });
  return Object.fromEntries(entries);
}

function parse(type: TemporalClass, text: string): object {
  try {
    return type.from(text);
  } catch {
    // The rules of a time zone can change after a value was stored. It then keeps its instant.
    return type.from(text, { offset: "use" });
  }
}
