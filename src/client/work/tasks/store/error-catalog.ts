/**
 * The option `errors`: which listed class a stored error gets.
 *
 * A copy has the name of each of its classes. Libraries share such names and minifiers reassign them, so the option's
 * object form adds its keys, the stable names. A worker with that form goes by a stored stable name alone.
 */

import type { Clock } from "../../../../environment.ts";
import { badValue, type Rule } from "../../../../shared/arguments/check.ts";
import { isPlainObject } from "../../../../shared/arguments/describe.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { type Lineage, lineageOf } from "../state/error-lineage.ts";
import { type ErrorCopy, type StableNames, stepName } from "../state/step-format.ts";

/** A class whose instances a step may throw. */
export type ErrorClass = abstract new (...parameters: never[]) => object;

/**
 * Both forms of the option `errors`: an object whose keys name the classes in the store, or a list. To use the object
 * in an annotated variable, give this type as an argument, as in `TaskOptions<ListedErrors>`.
 */
export type ListedErrors = readonly ErrorClass[] | Readonly<Record<string, ErrorClass>>;

/**
 * A stub whose `errors` is a list must match every overload of the function that it replaces. An overload for both forms
 * therefore takes `Options<UncheckedErrors> & { errors?: ListedErrors }`: an argument must satisfy both parts, and a stub
 * needs to accept only one. The last overload takes a list, because `Parameters<>` and mocking libraries see no other.
 */
// oxlint-disable-next-line typescript/no-explicit-any -- only `any` accepts an object and is also assignable to a list
export type UncheckedErrors = any;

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
  readonly #type: string;
  readonly #clock: Clock;
  readonly #byKey: ReadonlyMap<string, ErrorClass>;
  readonly #byName: ReadonlyMap<string, readonly ErrorClass[]>;
  #keysByPrototype = new WeakMap<object, readonly string[]>();

  constructor(type: string, clock: Clock, errors: ListedErrors = []) {
    this.#type = type;
    this.#clock = clock;
    this.hasStableNames = !Array.isArray(errors);
    this.#byKey = new Map(this.hasStableNames ? Object.entries(errors) : []);
    const classes = new Set<ErrorClass>(Object.values(errors));
    this.#byName = Map.groupBy(classes, ({ name }) => String(name));
    if (this.hasStableNames) this.shareKeys(this.#keysByPrototype);
    else this.#checkList();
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
    const namesakes = this.#byName.get(name) ?? [];
    let keys = this.keysOf(prototype);
    // A class may have its own `instanceof`, as those of Zod 4 do.
    if (keys.length === 0) keys = this.keysOf(namesakes.find((type) => isInstance(error, type))?.prototype);
    const isMisleading = namesakes.length > 0 || this.#byKey.has(name) || mayBeMinified(name);
    return keys.length > 0 || isMisleading ? keys : null;
  }

  keysOf(prototype: object | undefined): readonly string[] {
    return (prototype && this.#keysByPrototype.get(prototype)) ?? [];
  }

  /** Returns the most derived class of a copy that is listed, ignoring its first `skipped` classes. */
  match(copy: Partial<ErrorCopy>, skipped = 0): ClassMatch | undefined {
    for (let at = skipped; at < (copy.subclasses?.length ?? 0); at++) {
      const prototype = this.prototypeAt(copy, at);
      if (prototype !== undefined) return { at, prototype };
    }
    return undefined;
  }

  /** Returns the prototype of `copy.subclasses[at]`, if that class is listed. */
  prototypeAt(copy: Partial<ErrorCopy>, at: number): object | undefined {
    const [name = "", keys] = [copy.subclasses?.[at], copy.stableNames?.[at] ?? []];
    const type =
      firstOf(keys, (key) => this.#byKey.get(key)) ??
      (this.trustsName(copy, at) ? (this.#named(name, copy, at) ?? this.#keyed(name)) : undefined) ??
      // After a rollback to the list, a key is usually its class's name.
      (this.hasStableNames
        ? undefined
        : firstOf(keys, (key) => (isMinified(key) ? undefined : this.#named(key, copy, at))));
    return type?.prototype ?? (name === "DOMException" ? DOMException.prototype : undefined);
  }

  /** Whether `copy.subclasses[at]` may be looked up by that name. */
  trustsName({ subclasses = [], stableNames }: Partial<ErrorCopy>, at: number): boolean {
    if ((stableNames?.[at] ?? null) === null) return true;
    return !this.hasStableNames && !mayBeMinified(subclasses[at] ?? "");
  }

  /** A build that is minified since the error was stored has the class's former name only as its key. */
  #keyed(name: string): ErrorClass | undefined {
    return isMinified(name) ? undefined : this.#byKey.get(name);
  }

  /** Ancestors only break a tie, because a library's upgrade may change them. Of equals, the last one wins. */
  #named(
    name: string,
    { subclasses = [], className = "Error" }: Partial<ErrorCopy>,
    at: number,
  ): ErrorClass | undefined {
    const namesakes = this.#byName.get(name) ?? [];
    if (namesakes.length > 0 && this.hasStableNames && isMinified(name)) {
      const problem = `a stored error has no stable name, so it got the listed class that is now called ${JSON.stringify(name)}`;
      const remedy = "if it is a child's error, give the child's type the same option errors";
      this.#warn("read", `${problem}, which is wrong if another minified build has stored it; ${remedy}`);
    }
    if (namesakes.length < 2) return namesakes[0];
    const stored = [...subclasses.slice(at + 1), className];
    const ranked = namesakes.map((type) => {
      const ancestors = ancestorsOf(type);
      const shared = stored.filter((each) => ancestors.includes(each)).length;
      return { type, shared, extra: ancestors.length - shared, isExact: ancestors.join() === stored.join() };
    });
    return ranked.sort((a, b) => +a.isExact - +b.isExact || a.shared - b.shared || b.extra - a.extra).at(-1)?.type;
  }

  #checkList(): void {
    const remedy = `give each class a stable name, as in ${EXAMPLE}`;
    const minified = [...this.#byName.keys()].find(isMinified);
    if (minified !== undefined) {
      this.#warn(
        "minified",
        `errors lists a class named ${JSON.stringify(minified)}, which looks minified. The next build may give that name ` +
          `to another class, and a waiting workflow then takes the wrong branch; ${remedy}, or build with keepNames`,
      );
    }
    for (const [name, types] of this.#byName) {
      if (types.length < 2 || new Set(types.map((type) => ancestorsOf(type).join())).size === types.length) continue;
      this.#warn(
        `twins ${name}`,
        `errors lists classes named ${JSON.stringify(name)} that cannot be told apart, because their ancestors have the ` +
          `same names too. A stored error of either gets the last one; ${remedy}`,
      );
    }
  }

  #warn(subject: string, problem: string): void {
    const type = `task ${JSON.stringify(this.#type)}`;
    const fields = { taskType: this.#type };
    logOf(this.#clock).warnOnce(`${type}: ${problem}`, "QUORATE_AMBIGUOUS_ERROR_CLASS", `${type} ${subject}`, fields);
  }
}

function isMinified(name: string): boolean {
  return name.length <= 2;
}

/** A large bundle runs out of shorter names. A person may choose such a name too, so it causes no warning. */
function mayBeMinified(name: string): boolean {
  return name.length <= 3;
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

function firstOf(keys: readonly string[], find: (key: string) => ErrorClass | undefined): ErrorClass | undefined {
  return keys.map(find).find((type) => type !== undefined);
}
