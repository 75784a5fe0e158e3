/** Names the classes of an error for its stored copy. `../../store/options/error-catalog.ts` finds them again. */
import { lineageOf } from "../../format/steps/error-lineage.ts";
import type { ErrorCopy, StableNames } from "../../format/steps/step-format.ts";
import type { ClassMatch, ErrorCatalog } from "../../store/options/error-catalog.ts";

type StoredClasses = Pick<ErrorCopy, "className" | "subclasses" | "stableNames">;

/** What a revived error was made from, and the listed class that it got. */
export interface CopySource {
  readonly copy: Partial<ErrorCopy>;
  readonly match: ClassMatch | undefined;
}

export function classesOf(
  error: object,
  source: CopySource | undefined,
  listed: readonly ErrorCatalog[],
): StoredClasses {
  if (source?.copy.className !== undefined) {
    const { className, subclasses, stableNames } = source.copy;
    // The type that threw the original may have other keys, or none.
    const names = subclasses?.map((_, at) => {
      const prototype = prototypeAt(source.match, at);
      return withKeys(listed.map((catalog) => catalog.keysOf(prototype))) ?? stableNames?.[at] ?? null;
    });
    return stored(className, subclasses ?? [], names ?? []);
  }
  const { className, subclasses } = lineageOf(error);
  const names = subclasses.map((subclass) => {
    const all = listed.map((catalog) => catalog.stableNamesOf(error, subclass));
    return withKeys(all) ?? all.find((each) => each !== null) ?? null;
  });
  return stored(
    className,
    subclasses.map(({ name }) => name),
    names,
  );
}

function stored(className: string, subclasses: readonly string[], stableNames: readonly StableNames[]): StoredClasses {
  return {
    className,
    subclasses: subclasses.length === 0 ? undefined : subclasses,
    ...(stableNames.some((names) => names !== null) && { stableNames }),
  };
}

function withKeys(all: readonly StableNames[]): StableNames | undefined {
  return all.find((names) => names !== null && names.length > 0);
}

function prototypeAt(match: ClassMatch | undefined, at: number): object | undefined {
  if (match === undefined || at < match.at) return undefined;
  if (at === match.at) return match.prototype;
  const derived = prototypeAt(match, at - 1);
  return (derived && Object.getPrototypeOf(derived)) ?? undefined;
}
