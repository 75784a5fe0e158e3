/** Gives the copy of a stored error its application's class again, so that `instanceof` holds in a replay. */

import type { NamedCopy } from "./error-names.ts";

interface Step {
  readonly thrown?: { readonly value: unknown } | NamedCopy | undefined;
}

/** The option `errors`. `at` is an index in the copy's `subclasses`. */
interface Declared {
  prototypeAt(copy: NamedCopy, at: number): object | undefined;
  trustsName(copy: NamedCopy, at: number): boolean;
}

const MAX_SEEN = 256;

function copyIn({ thrown }: Step): NamedCopy {
  return thrown === undefined || "value" in thrown ? {} : thrown;
}

/** A copy lacks private fields and large properties, so the getters and methods of its class may throw. */
function worksOn(copy: unknown, prototype: object): boolean {
  try {
    const probe: object = Object.create(prototype, Object.getOwnPropertyDescriptors(copy));
    for (let at = prototype; at !== null; at = Object.getPrototypeOf(at)) {
      if (String(at.constructor).includes("this.#")) return false;
      for (const name of Object.getOwnPropertyNames(at)) Reflect.get(probe, name);
    }
    JSON.stringify(probe);
    return true;
  } catch {
    return false;
  }
}

/** The classes that one worker knows: those of the option `errors`, and those that its steps have thrown. */
export class ErrorClasses {
  readonly #declared: Declared;
  /** Undefined if several classes have the name. */
  readonly #seen = new Map<string, object | undefined>();

  constructor(declared: Declared) {
    this.#declared = declared;
  }

  remember(step: Step, thrown: unknown): void {
    const name = copyIn(step).subclasses?.[0];
    if (name === undefined || this.#seen.size >= MAX_SEEN) return;
    const prototype: object = Object.getPrototypeOf(thrown);
    this.#seen.set(name, !this.#seen.has(name) || this.#seen.get(name) === prototype ? prototype : undefined);
  }

  /** Returns whether `error` has got its own class, and not an ancestor. */
  restore(copy: NamedCopy, error: object, guesses: boolean): boolean {
    for (const [at, name] of copy.subclasses?.entries() ?? []) {
      const seen = guesses && this.#declared.trustsName(copy, at) ? this.#seen.get(name) : undefined;
      const prototype = this.#declared.prototypeAt(copy, at) ?? (seen && worksOn(error, seen) ? seen : undefined);
      if (prototype === undefined) continue;
      Object.setPrototypeOf(error, prototype);
      return at === 0;
    }
    return false;
  }

  /** Returns the name of the error's class if its copy may lack it. A handler may define a class in each run. */
  undeclared(step: Step): string | undefined {
    const copy = copyIn(step);
    const name = copy.stableNames?.[0]?.[0] ?? copy.subclasses?.[0];
    return name === undefined || this.#declared.prototypeAt(copy, 0) !== undefined ? undefined : name;
  }
}
