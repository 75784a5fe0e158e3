/**
 * Finds a stored error's class among the listed ones by the class's own name. That is a guess, because libraries share
 * such names and minifiers reassign them.
 */

/** The part of a stored error that names its classes. */
export interface NamedCopy {
  /** The nearest class that every worker has. */
  readonly className?: string | undefined;
  /** The application's classes, most derived first. */
  readonly subclasses?: readonly string[] | undefined;
  /** For each of `subclasses`, its keys in the option `errors`, or null if only its own name was stored. */
  readonly stableNames?: readonly (readonly string[] | null)[] | undefined;
}

type ListedClass = abstract new (...parameters: never[]) => object;

interface ErrorNamesParts {
  readonly classes: Iterable<ListedClass>;
  /** The option's object form, or null for a list. */
  readonly byKey: ReadonlyMap<string, ListedClass> | null;
  /** Returns the names that a copy stores after the class's own. */
  readonly ancestorsOf: (type: ListedClass) => string[];
  readonly warn: (subject: string, problem: string) => void;
}

export class ErrorNames {
  readonly #parts: ErrorNamesParts;
  readonly #byName: ReadonlyMap<string, readonly ListedClass[]>;

  constructor(parts: ErrorNamesParts) {
    this.#parts = parts;
    this.#byName = Map.groupBy(new Set(parts.classes), ({ name }) => String(name));
  }

  namesakes(name: string): readonly ListedClass[] {
    return this.#byName.get(name) ?? [];
  }

  /** Whether `guess` could take an unlisted class of this name for a listed one, now or in another build. */
  isMisleading(name: string): boolean {
    return this.#byName.has(name) || this.#parts.byKey?.has(name) === true || mayBeMinified(name);
  }

  /** Whether `copy.subclasses[at]` may be looked up by that name. */
  #trusts({ subclasses = [], stableNames }: NamedCopy, at: number): boolean {
    if ((stableNames?.[at] ?? null) === null) return true;
    return this.#parts.byKey === null && !mayBeMinified(subclasses[at] ?? "");
  }

  /** Returns the listed class that `copy.subclasses[at]` probably is. */
  guess(copy: NamedCopy, at: number): ListedClass | undefined {
    const name = copy.subclasses?.[at] ?? "";
    const { byKey } = this.#parts;
    const isTrusted = this.#trusts(copy, at);
    if (byKey === null) {
      // After a rollback to the list, a stored key is usually its class's name.
      const keys = (copy.stableNames?.[at] ?? []).filter((key) => !isMinified(key));
      const known = (isTrusted ? [name, ...keys] : keys).find((each) => this.#byName.has(each));
      return known === undefined ? undefined : this.#closest(known, copy, at);
    }
    if (!isTrusted) return undefined;
    // A build that is minified since the error was stored has the class's former name only as its key.
    if (!this.#byName.has(name)) return isMinified(name) ? undefined : byKey.get(name);
    if (isMinified(name)) {
      const problem = `a stored error has no stable name, so it got the listed class that is now called ${JSON.stringify(name)}`;
      const remedy = "if it is a child's error, give the child's type the same option errors";
      this.#parts.warn("read", `${problem}, which is wrong if another minified build has stored it; ${remedy}`);
    }
    return this.#closest(name, copy, at);
  }

  /** Warns about the classes that `guess` could confuse. */
  warnOfAmbiguity(remedy: string): void {
    const { ancestorsOf, warn } = this.#parts;
    const minified = [...this.#byName.keys()].find(isMinified);
    if (minified !== undefined) {
      warn(
        "minified",
        `errors lists a class named ${JSON.stringify(minified)}, which looks minified. The next build may give that name ` +
          `to another class, and a waiting workflow then takes the wrong branch; ${remedy}, or build with keepNames`,
      );
    }
    for (const [name, types] of this.#byName) {
      if (types.length < 2 || new Set(types.map((type) => ancestorsOf(type).join())).size === types.length) continue;
      warn(
        `twins ${name}`,
        `errors lists classes named ${JSON.stringify(name)} that cannot be told apart, because their ancestors have the ` +
          `same names too. A stored error of either gets the last one; ${remedy}`,
      );
    }
  }

  /** Ancestors only break a tie, because a library's upgrade may change them. Of equals, the last one wins. */
  #closest(name: string, { subclasses = [], className = "Error" }: NamedCopy, at: number): ListedClass | undefined {
    const namesakes = this.namesakes(name);
    if (namesakes.length < 2) return namesakes[0];
    const stored = [...subclasses.slice(at + 1), className];
    const ranked = namesakes.map((type) => {
      const ancestors = this.#parts.ancestorsOf(type);
      const shared = stored.filter((each) => ancestors.includes(each)).length;
      return { type, shared, extra: ancestors.length - shared, isExact: ancestors.join() === stored.join() };
    });
    return ranked.sort((a, b) => +a.isExact - +b.isExact || a.shared - b.shared || b.extra - a.extra).at(-1)?.type;
  }
}

function isMinified(name: string): boolean {
  return name.length <= 2;
}

/** A large bundle runs out of shorter names. A person may choose such a name too, so it causes no warning. */
function mayBeMinified(name: string): boolean {
  return name.length <= 3;
}
