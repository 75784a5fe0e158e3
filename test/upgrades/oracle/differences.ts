/**
 * The intended differences between the latest release and the working tree. Any other difference fails, and so does an
 * entry that no longer occurs. Empty the list after a release.
 */

/** One fact that an application observes differently on two versions. */
export interface Difference {
  /** The smallest scenario that shows it, as text. For a value: its library, its route and its use. */
  readonly scenario: string;
  /** What was observed. */
  readonly fact: string;
  readonly older: string;
  readonly newer: string;
}

/** A string must be equal, and a pattern must match. Keep both narrow, because an entry hides all that it matches. */
type Expected = string | RegExp;

export interface Intended extends Readonly<Record<keyof Difference, Expected>> {
  readonly part: "workflows" | "values";
  /** Text from the changelog's newest section: of the upgrade step, or of the "Fixed" line if the old result was wrong. */
  readonly changelog: string;
  /** For workflows: the plan that the failure has printed. The gate runs it, to check that the difference still occurs. */
  readonly plan?: string;
}

export const INTENDED: readonly Intended[] = [
  // Workflows
  // Values
];

export function covers(entry: Intended, difference: Difference): boolean {
  return (["scenario", "fact", "older", "newer"] as const).every((field) => {
    const expected = entry[field];
    return typeof expected === "string" ? expected === difference[field] : expected.test(difference[field]);
  });
}

/** Returns the differences that no entry of a part covers, and the entries of that part that cover none. */
export function reconcile(
  part: Intended["part"],
  found: readonly Difference[],
  intended: readonly Intended[] = INTENDED,
): { unlisted: Difference[]; stale: Intended[] } {
  const entries = intended.filter((entry) => entry.part === part);
  return {
    unlisted: found.filter((difference) => !entries.some((entry) => covers(entry, difference))),
    stale: entries.filter((entry) => !found.some((difference) => covers(entry, difference))),
  };
}
