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
  {
    part: "values",
    scenario: /^(Mongoose|Sequelize) partial \w+ as /,
    fact: /^(read (coupon|method|paidAt|address(\.\w+)?|errors)|log it|validate it)$/,
    older: "fails the task",
    newer: /^(undefined|true|\{"level".*)$/,
    changelog: "An unset field of a Mongoose or Sequelize document is `undefined` again",
  },
  {
    part: "values",
    scenario: /^Mongoose complete document as /,
    fact: /^(read errors|validate it)$/,
    older: "fails the task",
    newer: /^(undefined|true)$/,
    changelog: "An unset field of a Mongoose or Sequelize document is `undefined` again",
  },
  {
    part: "values",
    scenario: /^(Sequelize AggregateError of 30|zod ZodError of (30|100)) as a child's error$/,
    fact: /^(read|log it|validate it)/,
    older: "fails the task",
    newer: /^(?!throws)/,
    changelog: "The errors of a parent's first 64 children have a step's limit",
  },
  {
    part: "values",
    scenario: /^(Mongoose|Sequelize|zod) \w+ of (30|100) as a child's error$/,
    fact: /^(read message|log it.*|spread it|convert it to text|pass it to pg)$/,
    older: /^(?!fails|throws)/,
    newer: /^errors$|… [\da-f]{8}$/,
    changelog: "The errors of a parent's first 64 children have a step's limit",
  },
  {
    part: "values",
    scenario: /^axios AxiosError as (an input|a message|a \w+'s result)$/,
    fact: /^(read (isAxiosError|status|response.*)|log it.*|spread it|pass it to pg)$/,
    older: /^(undefined|code|\{.*)$/,
    newer: /^(?!fails|throws|undefined)/,
    changelog: "keeps its `status` and `response` although it has a request",
  },
  {
    part: "values",
    scenario: /^Temporal (?!registered).* as (an input|a message)$/,
    fact: "arrival",
    older: "arrives",
    newer: "is refused with INVALID_ARGUMENT",
    changelog: "An unregistered `Temporal` value in an input or a message is refused.",
  },
  {
    part: "values",
    scenario: /^TypeORM registered entity's child as /,
    fact: "call signed()",
    older: "500",
    newer: "fails the task",
    changelog: "Reading what an unregistered subclass adds or overrides fails the task.",
  },
  {
    part: "values",
    scenario: /^decimal\.js registered clone as /,
    fact: /^(add 1|compare it with the original)$/,
    older: /^(123457\.12345678901235|false)$/,
    newer: /^(123457\.123456789012345678|true)$/,
    changelog: "Registered clones of `Decimal` keep their own precision.",
  },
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
