/**
 * The intended differences between the latest release and the working tree. Any other difference fails, and so does an
 * entry that no longer occurs. After a release, keep only the entries for short waits.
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
  readonly part: "workflows" | "short waits" | "values";
  /**
   * Text of the upgrade step, or of the "Fixed" line if the old result was wrong. It is in the changelog's newest section,
   * unless the part is "short waits", which compares the tree with itself.
   */
  readonly changelog: string;
  /** Except for values: the plan that the failure has printed. The gate runs it, to check that the difference still occurs. */
  readonly plan?: string;
  /** Whether the older version has the newer outcome in some timings. The plan then shows the difference in the first. */
  readonly isRace?: boolean;
}

export const INTENDED: readonly Intended[] = [
  // Workflows
  {
    part: "workflows",
    scenario: /task\.call\(|t\.group\(/,
    fact: /\.cancelAll\((\{ labels \}|\{ limit \})?\)/,
    older: /^(?!(.*\n)?task w0: cancelled)/s,
    newer:
      /^(?!.*by the library)(result: [1-9]|(.*\n)?task \S+: cancelled|step \S+ with nothing to undo: key 1 succeeds$)/s,
    changelog: "`cancelAll()` takes a workflow in its short wait for a child",
    plan: '{"script":[{"kind":"call","label":1,"name":"n1","type":"child","script":[]}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["tasks.cancelAll({ labels })"]}],"shipments":"nowhere"}',
  },
  {
    part: "workflows",
    scenario: /unique: "finished".*(cancel\(\)|cancelAll\(\{ labels \}\)); orders\.submit(All)?\(\)/s,
    fact: /^orders\.submit(All)?\(\)/,
    older: /^result: duplicate/,
    newer: /^result: accepted/,
    changelog:
      "at once, unless the task has cleanups. The replacement of a running or briefly waiting task was dropped",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["order.cancel()","orders.submit()"]}],"unique":"finished"}',
    isRace: true,
  },
  // A task that has lost its key starts neither its first cleanup, nor the step that it would undo.
  {
    part: "workflows",
    scenario: /unique: "finished".*call 1, 0 ms after/s,
    fact: /cancel/,
    older: /^step \S+ with nothing to undo: key 1 succeeds$/,
    newer: /^step \S+ with nothing to undo: \(none\)$/,
    changelog:
      "at once, unless the task has cleanups. The replacement of a running or briefly waiting task was dropped",
    plan: '{"script":[{"kind":"sleep","label":3,"name":"n3","ms":30},{"kind":"onCancel","label":1,"name":"undo"},{"kind":"step","label":2,"name":"do"}],"calls":[{"label":1,"after":2,"delayMs":0,"actions":["order.cancel()"]}],"unique":"finished"}',
  },
  {
    part: "workflows",
    scenario: /onCancel/,
    fact: /cancel/,
    older: /^step \S+ whose work was repeated: key 1 succeeds$/,
    newer: /^step \S+ whose work was repeated: key 1 succeeds, succeeds$/,
    changelog: "A cleanup runs if a loop has repeated its work",
    plan: '{"script":[{"kind":"onCancel","label":1,"name":"undo"},{"kind":"loop","label":2,"count":2,"body":[{"kind":"step","label":3,"name":"do"},{"kind":"try","label":4,"body":[{"kind":"step","label":5,"name":"n5","fails":"always","error":"nonRetryable"}],"recovery":[]},{"kind":"sleep","label":6,"name":"n6","ms":2500},{"kind":"step","label":7,"name":"undo"}]}],"calls":[{"label":1,"after":6,"isRepeated":true,"delayMs":1000,"actions":["order.cancel()"]}]}',
  },
  // Short waits: `older` is without them.
  {
    part: "short waits",
    scenario: /await/,
    fact: /^\w+\.wake\(\) during a short wait$/,
    older: "result: true",
    newer: "result: false",
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["order.wake()"]}]}',
  },
  {
    part: "short waits",
    scenario: /await/,
    fact: /^\w+\.purge\(\{ (labels, )?waiting \}\) during a short wait$/,
    older: /^result: [1-9].*: \(none\)/s,
    newer: /^result: \d/,
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["orders.purge({ waiting })"]}]}',
  },
  {
    part: "short waits",
    scenario: /await/,
    fact: /^\w+\.cancelAll\((\{ labels \}|\{ limit \})?\) during a short wait$/,
    older: /^result: [1-9]|^task \S+: cancelled/m,
    newer: /^(?!.*by the library)/s,
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["orders.cancelAll()"]}]}',
  },
  {
    part: "short waits",
    scenario: /order\.cancel\(\); order\.remove\(\)/,
    fact: "order.remove() during a short wait",
    older: /^result: true/,
    newer: /^result: false/,
    changelog: "`cancel()` in the first 200 ms of a wait returns before the task has ended.",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["order.cancel()","order.remove()"]}]}',
  },
  {
    part: "short waits",
    scenario: /\/\/ call .*\.cancel\w*\(.*order\.cancel\(/s,
    fact: /^order\.cancel\(.*\) during a short wait$/,
    older: "result: false",
    newer: "result: true",
    changelog: "`cancel()` in the first 200 ms of a wait returns before the task has ended.",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["order.cancel()","order.cancel()"]}]}',
  },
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
