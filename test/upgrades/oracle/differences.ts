/**
 * The intended differences between the latest release and the working tree. Any other difference fails, and so does an
 * entry that no longer occurs. After a release, keep only the entries for short waits.
 */

/** One fact that an application observes differently on two versions. */
export interface Difference {
  /** The smallest scenario that shows it, as text. For a value: its library, its route and its use. For coordination: its plan. */
  readonly scenario: string;
  /** What was observed. */
  readonly fact: string;
  readonly older: string;
  readonly newer: string;
}

/** A string must be equal, and a pattern must match. Keep both narrow, because an entry hides all that it matches. */
type Expected = string | RegExp;

export interface Intended extends Readonly<Record<keyof Difference, Expected>> {
  readonly part: "workflows" | "short waits" | "values" | "coordination";
  /**
   * Text of the upgrade step, or of the "Fixed" line if the old result was wrong. It is in the changelog's newest section,
   * unless the part is "short waits", which compares the tree with itself.
   */
  readonly changelog: string;
  /** A further condition, which no pattern of one field can state. */
  readonly holds?: (difference: Difference) => boolean;
  /** Except for values: the plan that the failure has printed. The gate runs it, to check that the difference still occurs. */
  readonly plan?: string;
  /** Whether the older version has the newer outcome in some timings. The plan then shows the difference in the first. */
  readonly isRace?: boolean;
}

/** Returns how many fewer tasks a bulk call has taken on the newer version. */
function missed({ older, newer }: Difference): number {
  const [before, after] = [older, newer].map((lines) => Number(/^result: (\d+)$/m.exec(lines)?.[1] ?? 0));
  return before - after;
}

/** Whether the newer version has indexed every version of a document that the older one has. */
function indexesMore({ older, newer }: Difference): boolean {
  const versionsIn = (lines: string): string[] =>
    lines.split("\n").flatMap((line) => line.match(/\d+/g)?.map((version) => `${line.split(":")[0]} ${version}`) ?? []);
  return new Set(versionsIn(older)).isSubsetOf(new Set(versionsIn(newer)));
}

export const INTENDED: readonly Intended[] = [
  // Workflows
  {
    part: "workflows",
    scenario: /index\.replace/,
    fact: /^index\.replace/,
    older: /^(index of \w: .*\n?)+$/,
    newer: /^(index of \w: \d.*\n?)+$/,
    holds: indexesMore,
    changelog: "A task that was replaced every few seconds missed its batches.",
    plan: '{"script":[],"calls":[{"label":1,"delayMs":100,"actions":["index.replace(a)","sleep(3 s)","index.replace(a)","sleep(3 s)","index.replace(a)"]}]}',
  },
  {
    part: "workflows",
    scenario: /refundFails: true/,
    fact: /^tasks\.erase\(\{ labels \}\)/,
    older: /^result: \d+(\n(task|followers of) .*)*$/,
    newer: /^result: FAILED_PRECONDITION(\n(task|followers of) .*)*$/,
    changelog: "Every call waits for that task, and refuses while it has failed",
    plan: '{"script":[{"kind":"onCancel","label":0,"name":"refund"},{"kind":"receive","label":1,"name":"shipped"}],"calls":[{"label":1,"after":1,"delayMs":1000,"actions":["order.cancel()","sleep(3 s)","tasks.erase({ labels })"]}],"refundFails":true}',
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
    older: /^task \S+ from a short wait: \(none\)$/m,
    newer: /^(?!.*by the library)/s,
    holds: (difference) => missed(difference) > 0,
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["orders.purge({ waiting })"]}]}',
  },
  // The purge misses the parent but deletes its waiting child. The parent continues until it needs that child's result.
  {
    part: "short waits",
    scenario: /task\.(call|spawn)\(/,
    fact: "tasks.purge({ labels, waiting }) during a short wait",
    older: /^result: \d+(\n\S+ w0\b.*: \(none\))+$/,
    newer: /^task w0 from a short wait: failed by the library/m,
    holds: (difference) => missed(difference) === 1,
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"call","label":0,"name":"n0","type":"child","script":[]}],"calls":[{"label":3,"after":0,"delayMs":100,"actions":["tasks.purge({ labels, waiting })"]}],"shipments":"nowhere"}',
  },
  {
    part: "short waits",
    scenario: /await/,
    fact: /^\w+\.cancelAll\((\{ (labels|limit|key) \})?\) during a short wait$/,
    older: /^task \S+ from a short wait: cancelled/m,
    newer: /^(?!.*by the library)/s,
    // With a limit, it takes another task instead.
    holds: (difference) => missed(difference) >= (difference.fact.includes("limit") ? 0 : 1),
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["orders.cancelAll()"]}]}',
  },
  // The parent waits for a message, not for the child that is cancelled, and fails when it needs that child's result.
  {
    part: "short waits",
    scenario: /task\.spawn\(.*task\.receive\(/s,
    fact: "tasks.cancelAll({ labels }) during a short wait",
    older: /^(message w0\/\S+: (TASK_FINISHED|\(none\))\n?|task w0 from a short wait: cancelled.*\n?)+$/,
    newer: /^(message w0\/\S+: accepted\n?|task w0 from a short wait: failed by the library.*\n?)+$/,
    holds: ({ older }) => older.includes("TASK_FINISHED"),
    changelog: "`wake()`, `purge()` and `cancelAll()` without `running` do not reach a poller",
    plan: '{"script":[{"kind":"spawn","label":0,"name":"n0","type":"child","script":[],"body":[{"kind":"receive","label":1,"name":"n1","sentAfterMs":700}],"ending":"result"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["tasks.cancelAll({ labels })"]}],"shipments":"nowhere"}',
  },
  // The workflow ends only after its worker's stall, so a call that follows its end finds no task left to replace.
  {
    part: "short waits",
    scenario: /^(?=.*worker\.stall\(3 s\); \w+\.cancel).*unique: "replace".*after the end: orders\.submit/s,
    fact: /^orders\.submit/,
    older: /^(task again\S+: cancelled.*\n?)+$/,
    newer: /^(task again\S+: done .*\n?)+$/,
    changelog: "`cancel()` in the first 200 ms of a wait returns before the task has ended.",
    plan: '{"script":[{"kind":"call","label":2,"name":"child","type":"child","script":[{"kind":"step","label":0,"name":"do","ms":1500}]}],"calls":[{"label":1,"after":0,"delayMs":100,"actions":["worker.stall(3 s)","tasks.cancelAll({ labels, unfinished })","orders.submitAll()"]},{"label":2,"delayMs":100,"actions":["orders.submitAll()"]}],"unique":"replace","workers":2}',
  },
  {
    part: "short waits",
    scenario: /order\.cancel\(\); order\.remove\(\)/,
    fact: "order.remove() during a short wait",
    // A later message then finds the cancelled task.
    older: /^result: true(\nmessage w0\/\S+: TASK_UNKNOWN)*(\ntask w0\b.*: \(none\))+$/,
    newer: /^result: false(\nmessage w0\/\S+: TASK_FINISHED)*\ntask w0 from a short wait: cancelled/,
    changelog: "`cancel()` in the first 200 ms of a wait returns before the task has ended.",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1"}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["order.cancel()","order.remove()"]}]}',
  },
  // The call deletes the task only at its next check, so a message finds the cancelled task until then.
  {
    part: "short waits",
    scenario: /task\.receive\(/,
    fact: "tasks.erase({ labels }) during a short wait",
    older: /^(message \S+: TASK_UNKNOWN\n?)+$/,
    newer: /^(message \S+: TASK_FINISHED\n?)+$/,
    changelog: "`cancel()` in the first 200 ms of a wait returns before the task has ended.",
    plan: '{"script":[{"kind":"receive","label":1,"name":"n1","sentAfterMs":400}],"calls":[{"label":1,"after":1,"delayMs":100,"actions":["tasks.erase({ labels })"]}]}',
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
];

export function covers(entry: Intended, difference: Difference): boolean {
  const matches = (["scenario", "fact", "older", "newer"] as const).every((field) => {
    const expected = entry[field];
    return typeof expected === "string" ? expected === difference[field] : expected.test(difference[field]);
  });
  return matches && (entry.holds?.(difference) ?? true);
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
