/** Gives the copy of a stored error its application's class again, so that `instanceof` holds in a replay. */

/** The part of a stored step that names the classes of its error. */
interface Step {
  readonly thrown?:
    | object
    | { readonly className: unknown; readonly subclasses?: readonly string[] | undefined }
    | undefined;
}

interface ErrorClass {
  readonly name: string;
  readonly prototype: object;
}

const MAX_SEEN = 256;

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

/** The classes that one worker knows: those of the option `errors`, and those that its steps have thrown. */
export class ErrorClasses {
  readonly #declared: ReadonlyMap<string, object>;
  /** Undefined if several classes have the name. */
  readonly #seen = new Map<string, object | undefined>();

  constructor(declared: readonly ErrorClass[]) {
    this.#declared = new Map([DOMException, ...declared].map(({ name, prototype }) => [name, prototype]));
  }

  /** Returns the prototype of a class in the option `errors`. */
  declared(name: string): object | undefined {
    return this.#declared.get(name);
  }

  remember(step: Step, thrown: unknown): void {
    const [name] = subclassesOf(step);
    if (name === undefined || this.#seen.size >= MAX_SEEN) return;
    const prototype: object = Object.getPrototypeOf(thrown);
    this.#seen.set(name, !this.#seen.has(name) || this.#seen.get(name) === prototype ? prototype : undefined);
  }

  restore(step: Step, copy: unknown): unknown {
    for (const name of subclassesOf(step)) {
      const prototype = this.#declared.get(name) ?? this.#seen.get(name);
      if (prototype === undefined) continue;
      if (this.#declared.has(name) || worksOn(copy, prototype)) return Object.setPrototypeOf(copy, prototype);
    }
    return copy;
  }

  restoreDeclared(subclasses: readonly string[], copy: object): void {
    const prototype = subclasses.map((name) => this.#declared.get(name)).find((each) => each !== undefined);
    if (prototype !== undefined) Object.setPrototypeOf(copy, prototype);
  }

  /** Returns the name of the error's class if its copy may lack it. A handler may define a class in each run. */
  undeclared(step: Step): string | undefined {
    const [name] = subclassesOf(step);
    return name === undefined || this.#declared.has(name) ? undefined : name;
  }
}
