/** Gives the copy of a stored error its application's class again, so that `instanceof` holds in a replay. */

import { isError } from "../../../../errors.ts";
import type { Step } from "../state/step-format.ts";
import type { ErrorClass } from "../store/options.ts";

const MAX_SEEN = 256;
/** A copy lacks these only if the original did. A promise reads `then` of any value. */
const INDEPENDENT_OF_CLASS = new Set<PropertyKey>(["then", "code", "cause"]);

export function subclassesOf({ thrown }: Step): readonly string[] {
  return (thrown !== undefined && "className" in thrown && thrown.subclasses) || [];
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

/**
 * Calls `onUse` when `instanceof`, a method or a missing property first consults the prototype of a copy or of its causes.
 * Until then, a proxy precedes that prototype. The copy itself stays a native error.
 */
function watchPrototype(copy: unknown, onUse: () => void): void {
  if (!isError(copy)) return;
  for (const inner of [copy.cause, (copy as Partial<AggregateError>).errors].flat()) watchPrototype(inner, onUse);
  const prototype: object = Object.getPrototypeOf(copy);
  const use = (name: PropertyKey = ""): object => {
    if (INDEPENDENT_OF_CLASS.has(name)) return prototype;
    if (Object.getPrototypeOf(copy) === proxy) Reflect.setPrototypeOf(copy, prototype);
    onUse();
    return prototype;
  };
  const proxy: object = new Proxy(Object.create(prototype), {
    getPrototypeOf: () => use(),
    has: (_, name) => name in use(name),
    get: (_, name, receiver) => Reflect.get(use(name), name, receiver),
  });
  Object.setPrototypeOf(copy, proxy);
}

/** The classes that one worker knows: those of the option `errors`, and those that its steps have thrown. */
export class ErrorClasses {
  readonly #declared: ReadonlyMap<string, object>;
  /** Undefined if several classes have the name. */
  readonly #seen = new Map<string, object | undefined>();
  readonly #classUsed = new WeakSet<Step>();

  constructor(declared: readonly ErrorClass[]) {
    this.#declared = new Map([DOMException, ...declared].map(({ name, prototype }) => [name, prototype]));
  }

  remember(step: Step, thrown: unknown): void {
    const [name] = subclassesOf(step);
    if (name === undefined || this.#seen.size >= MAX_SEEN) return;
    const prototype: object = Object.getPrototypeOf(thrown);
    this.#seen.set(name, !this.#seen.has(name) || this.#seen.get(name) === prototype ? prototype : undefined);
  }

  restore(step: Step, copy: unknown): unknown {
    this.#setClass(step, copy);
    if (this.undeclared(step) === undefined) return copy;
    if (isError(copy)) watchPrototype(copy, () => this.#classUsed.add(step));
    else this.#classUsed.add(step);
    return copy;
  }

  /** Whether the handler has used this step's error in a way that depends on an undeclared class. */
  wasClassUsed(step: Step): boolean {
    return this.#classUsed.has(step);
  }

  #setClass(step: Step, copy: unknown): void {
    for (const name of subclassesOf(step)) {
      const prototype = this.#declared.get(name) ?? this.#seen.get(name);
      if (prototype === undefined) continue;
      if (this.#declared.has(name) || worksOn(copy, prototype)) return void Object.setPrototypeOf(copy, prototype);
    }
  }

  /** Returns the name of the error's class if its copy may lack it. A handler may define a class in each run. */
  undeclared(step: Step): string | undefined {
    const [name] = subclassesOf(step);
    return name === undefined || this.#declared.has(name) ? undefined : name;
  }
}
