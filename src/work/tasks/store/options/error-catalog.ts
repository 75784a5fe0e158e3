/**
 * The option `errors`: which listed class a stored error gets.
 *
 * A copy has the name of each of its classes. Libraries share such names and minifiers reassign them, so the option's
 * object form adds its keys, the stable names. A worker with that form goes by a stored stable name alone.
 * Any other copy is left to `ErrorNames`, which guesses.
 */

import type { Clock } from "../../../../environment.ts";
import { badValue, type Rule } from "../../../../shared/arguments/check.ts";
import { isPlainObject } from "../../../../shared/arguments/describe.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { type Lineage, lineageOf } from "../../format/steps/error-lineage.ts";
import { type ErrorCopy, type StableNames, stepName } from "../../format/steps/step-format.ts";
import { ErrorNames } from "./error-names.ts";

/** A class whose instances a step may throw. */
export type ErrorClass = abstract new (...parameters: never[]) => object;

/** The option `errors`: an object whose keys name the classes in the store, or a list. */
export type ListedErrors = readonly ErrorClass[] | Readonly<Record<string, ErrorClass>>;

/** A class may have more keys, by which it is only read. */
const MAX_STORED_NAMES = 4;
const EXAMPLE = "errors: { CardDeclined, OpenAIRateLimit: OpenAI.RateLimitError }";

export const listedErrors: Rule = <T>(value: T, call: string, name: string): T => {
  if (Array.isArray(value)) return is.arrayOf(is.callback)(value, call, name);
  if (typeof value !== "object" || value === null || !isPlainObject(value))
    throw badValue(value, call, name, `give an array of classes, or a plain object as in ${EXAMPLE}`);
  const entries: [string, unknown][] = Object.entries(value);
  for (const [key, type] of entries) {
    stepName(key, call, `a key of ${name}`);
    if (!isClass(type)) throw badValue(type, call, `${name}[${JSON.stringify(key)}]`, "give a class");
  }
  return Object.fromEntries(entries) as T;
};

/** The listed class of a copy. `at` is its index in the copy's `subclasses`. */
export interface ClassMatch {
  readonly at: number;
  readonly prototype: object;
}

export class ErrorCatalog {
  /** Whether the option is an object. */
  readonly hasStableNames: boolean;
  readonly #byKey: ReadonlyMap<string, ErrorClass>;
  readonly #names: ErrorNames;
  #keysByPrototype = new WeakMap<object, readonly string[]>();

  constructor(taskType: string, clock: Clock, errors: ListedErrors = []) {
    this.hasStableNames = !Array.isArray(errors);
    this.#byKey = new Map(this.hasStableNames ? Object.entries(errors) : []);
    const label = `task ${JSON.stringify(taskType)}`;
    this.#names = new ErrorNames({
      classes: Object.values(errors),
      byKey: this.hasStableNames ? this.#byKey : null,
      ancestorsOf,
      warn: (subject, problem) =>
        logOf(clock).warnOnce(`${label}: ${problem}`, "QUORATE_AMBIGUOUS_ERROR_CLASS", `${label} ${subject}`, {
          taskType,
        }),
    });
    if (this.hasStableNames) this.shareKeys(this.#keysByPrototype);
    else this.#names.warnOfAmbiguity(`give each class a stable name, as in ${EXAMPLE}`);
  }

  /** Adds this catalog's keys to `shared`, and from now on names errors by it. */
  shareKeys(shared: WeakMap<object, readonly string[]>): void {
    for (const [prototype, entries] of Map.groupBy(this.#byKey, ([, type]) => type.prototype as object))
      shared.set(
        prototype,
        entries.slice(0, MAX_STORED_NAMES).map(([key]) => key),
      );
    if (this.hasStableNames) this.#keysByPrototype = shared;
  }

  /** Returns what to store for one of the classes of `error`. */
  stableNamesOf(error: object, { name, prototype }: Lineage["subclasses"][number]): StableNames {
    if (!this.hasStableNames) return null;
    const namesakes = this.#names.namesakes(name);
    let keys = this.keysOf(prototype);
    // A class may have its own `instanceof`, as those of Zod 4 do.
    if (keys.length === 0) keys = this.keysOf(namesakes.find((type) => isInstance(error, type))?.prototype);
    return keys.length > 0 || this.#names.isMisleading(name) ? keys : null;
  }

  keysOf(prototype: object | undefined): readonly string[] {
    return (prototype && this.#keysByPrototype.get(prototype)) ?? [];
  }

  /** Returns the most derived class of a copy that is listed, ignoring its first `skipped` classes. */
  match(copy: Partial<ErrorCopy>, skipped = 0): ClassMatch | undefined {
    for (let at = skipped; at < (copy.subclasses?.length ?? 0); at++) {
      const prototype = this.#prototypeAt(copy, at);
      if (prototype !== undefined) return { at, prototype };
    }
    return undefined;
  }

  /** Returns the prototype of `copy.subclasses[at]`, if that class is listed. */
  #prototypeAt(copy: Partial<ErrorCopy>, at: number): object | undefined {
    const keyed = copy.stableNames?.[at]?.map((key) => this.#byKey.get(key)).find((type) => type !== undefined);
    const type = keyed ?? this.#names.guess(copy, at);
    return type?.prototype ?? (copy.subclasses?.[at] === "DOMException" ? DOMException.prototype : undefined);
  }
}

function isClass(value: unknown): value is ErrorClass {
  return typeof value === "function" && typeof value.prototype === "object" && value.prototype !== null;
}

function isInstance(error: object, type: ErrorClass): boolean {
  try {
    return error instanceof type;
  } catch {
    return false;
  }
}

function ancestorsOf(type: ErrorClass): string[] {
  const { className, subclasses } = lineageOf(Object.create(type.prototype ?? null));
  return [...subclasses.slice(1).map(({ name }) => name), className];
}
