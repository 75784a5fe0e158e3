/**
 * The intended differences between the latest release and the working tree. Any other difference fails, and so does an
 * entry that no longer occurs. After a release, keep only the entries for short waits.
 */
import { tiesWithWrite } from "./coordination/scenario.ts";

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

/** Returns the changed facts that do not concern a workflow that the operator has submitted, or its descendants. */
function withoutResubmitted(lines: string): string[] {
  return lines.split("\n").filter((line) => !/^[^:]*\bagain\d/.test(line));
}

/** Whether nothing of the workflows that the operator has submitted has run. */
function isNoneStarted(lines: string): boolean {
  return lines.split("\n").every((line) => /^result: |^task again[\d.]+: delayed |: \(none\)$/.test(line));
}

/** Returns how long the stalls and outages of a plan of coordination last in all. */
function interruptedMs(plan: string): number {
  const faults = JSON.parse(plan).script.filter(({ kind }) => kind === "stall" || kind === "outage");
  return faults.reduce((sum, { forMs = 0 }) => sum + forMs, 0);
}

export const INTENDED: readonly Intended[] = [
  // Workflows
  {
    part: "workflows",
    scenario: /onCancel/,
    fact: /cancel|erase|submit/,
    older: /^(step \S+ .*that is skipped with a warning: .*\n?)+$/,
    newer: /succeeds$/,
    holds: ({ older, newer }) => older.replaceAll("succeeds, succeeds", "succeeds") === newer,
    changelog: "A loop must register its cleanup in each round.",
    plan: '{"script":[{"kind":"onCancel","label":1,"name":"undo"},{"kind":"loop","label":2,"count":2,"body":[{"kind":"step","label":3,"name":"do"},{"kind":"try","label":4,"body":[{"kind":"step","label":5,"name":"n5","fails":"always","error":"nonRetryable"}],"recovery":[]},{"kind":"sleep","label":6,"name":"n6","ms":2500},{"kind":"step","label":7,"name":"undo"}]}],"calls":[{"label":1,"after":6,"isRepeated":true,"delayMs":1000,"actions":["order.cancel()"]}]}',
  },
  {
    part: "workflows",
    scenario: /t\.settled\(/,
    // Any action that keeps the parent from running can cause it.
    fact: /^/,
    older: /^(race of \S+ with a late group: settled\n)+(task (w|again).*\n?)+$/,
    newer: /^(race of \S+ with a late group: timeLimit\n)+task /,
    holds: ({ older, newer }) => older.replaceAll("settled", "timeLimit").replaceAll("member 0", "member 1") === newer,
    changelog: "A group that ends after its time limit loses the race",
    plan: '{"script":[{"kind":"later","label":1,"first":{"kind":"sleep","label":2,"name":"timeLimit","ms":500},"body":[{"kind":"call","label":3,"name":"add","script":[{"kind":"sleep","label":4,"name":"work","ms":900}]},{"kind":"step","label":5,"name":"render","ms":1200},{"kind":"race","label":6,"branches":[[{"kind":"call","label":7,"name":"settled","script":[]}],[{"kind":"sleep","label":8,"name":"timeLimit"}]]}]}]}',
  },
  {
    part: "workflows",
    scenario: /unique: "(finished|replace)"/,
    fact: /^orders\.submit/,
    older: /^(start of again\S+: beside \S+\n)*(start of again\S+ before the end of: .+\n?)+$/,
    newer: /^(start of again\S+: alone\n)*(start of again\S+ before the end of: \(none\)\n?)+$/,
    changelog: "A task with a unique key starts only when the key's former holders have ended.",
    plan: '{"script":[{"kind":"step","label":0,"name":"do","ms":1500}],"calls":[{"label":1,"after":0,"delayMs":100,"actions":["worker.stall(3 s)","order.cancel()","orders.submit()"]}],"unique":"finished","workers":2}',
  },
  // The step of a child or of a stalled worker ends while the successor waits for it.
  {
    part: "workflows",
    scenario: /unique: "(finished|replace)".*(t\.child|worker\.stall)\(/s,
    fact: /^orders\.submit/,
    older: /^(start of again\S+: beside \S+\n?)+$/,
    newer: /^(start of again\S+: alone\n?)+$/,
    changelog: "A task with a unique key starts only when the key's former holders have ended.",
    plan: '{"script":[{"kind":"call","label":2,"name":"child","script":[{"kind":"step","label":0,"name":"do","ms":1500}]}],"calls":[{"label":1,"after":0,"delayMs":1000,"actions":["worker.stall(3 s)","tasks.cancelAll({ labels, unfinished })","orders.submitAll()"]}],"unique":"finished","workers":2}',
  },
  {
    part: "workflows",
    scenario: /shipments: "nowhere".*t\.(group|add)\(/s,
    fact: /^orders\.submit/,
    older: /^start of again/m,
    newer: /^task again[\d.]+: delayed /m,
    holds: ({ scenario, newer }) =>
      /unique: "(finished|replace)"/.test(scenario) && withoutResubmitted(newer).length === 0 && isNoneStarted(newer),
    changelog: "A group's members that have not started need a worker to end, too.",
    plan: '{"script":[{"kind":"call","label":0,"name":"group0","type":"child","script":[]}],"calls":[{"label":1,"after":0,"delayMs":1000,"actions":["orders.submit()"]}],"shipments":"nowhere","unique":"replace"}',
  },
  {
    part: "workflows",
    scenario: /unique: "(finished|replace)".*orders\.submit/s,
    fact: /^(order|orders|task)\.retry/,
    older: /^result: (true|[1-9]\d*)\n/,
    newer: /^result: (FAILED_PRECONDITION|\d+)\n/,
    holds: (difference) => difference.newer.includes("FAILED_PRECONDITION") || missed(difference) > 0,
    changelog: "The retry is refused if the key has been replaced since the failure, or while another task holds it.",
    plan: '{"script":[{"kind":"step","label":99,"name":"n99","fails":"until retry","error":"nonRetryable"}],"calls":[{"label":1,"delayMs":1000,"actions":["orders.submit()","order.retry()"]}],"unique":"replace"}',
  },
  {
    part: "workflows",
    scenario: /unique: "finished".*\/\/ call .*\.retry/s,
    fact: /^orders\.submit(All)?\(\)/,
    older: /^result: .*accepted/,
    newer: /^result: .*duplicate/,
    holds: ({ newer }) => withoutResubmitted(newer).length === 1 && isNoneStarted(newer) && !/: delayed /.test(newer),
    changelog: "A retry takes its unique key again, so a later submission is a duplicate",
    plan: '{"script":[{"kind":"step","label":99,"name":"n99","fails":"until retry","error":"nonRetryable"}],"calls":[{"label":1,"delayMs":1000,"actions":["order.retry()","orders.submit()"]}],"unique":"finished"}',
  },
  {
    part: "workflows",
    scenario: /unique: "replace".*\/\/ call .*\.retry/s,
    fact: /^orders\.submit(All)?\(\)/,
    older: /^start of again\S+ before the end of: w\d/m,
    newer: /^task w\d( from a short wait)?: cancelled/m,
    // Only the replaced workflows and their descendants change, apart from what the new ones overlap.
    holds: ({ newer }) =>
      newer.split("\n").every((line) => {
        const workflow = /^[^:]*\b(w\d)/.exec(line)?.[1];
        if (workflow === undefined) return /^start of again.*: (alone|\(none\))$/.test(line);
        return new RegExp(`^task ${workflow}( from a short wait)?: cancelled`, "m").test(newer);
      }),
    changelog: "so a later submission is a duplicate or replaces the retried task.",
    plan: '{"script":[{"kind":"step","label":0,"name":"n0","fails":"until retry","error":"nonRetryable"},{"kind":"sleep","label":1,"name":"n1","ms":2500}],"calls":[{"label":1,"delayMs":1000,"actions":["order.retry()"]},{"label":2,"after":1,"delayMs":1000,"actions":["orders.submit()"]}],"unique":"replace"}',
  },
  // The successor still waits when it is cancelled itself, so it has added no members.
  {
    part: "workflows",
    scenario: /unique: "finished".*t\.group\(.*order\.cancel\(\); orders\.submit/s,
    fact: /^tasks\.cancelAll\(\{ labels, unfinished \}\)/,
    older: /^(task again\S+#\d+[^:]*: cancelled.*\n?)+$/,
    newer: /^(task again\S+#\d+[^:]*: \(none\)\n?)+$/,
    changelog: "A task with a unique key starts only when the key's former holders have ended.",
    plan: '{"script":[{"kind":"call","label":0,"name":"group0","type":"child","script":[{"kind":"onCancel","label":1,"name":"n1"},{"kind":"sleep","label":2,"name":"n2","ms":40}]}],"calls":[{"label":1,"after":0,"delayMs":100,"actions":["order.cancel()","orders.submitAll()"]},{"label":2,"after":0,"delayMs":100,"actions":["tasks.cancelAll({ labels, unfinished })"]}],"continues":true,"unique":"finished"}',
  },
  // The successor still waits when it is erased, so it has no steps or children.
  {
    part: "workflows",
    scenario: /unique: "(finished|replace)".*orders\.submit/s,
    fact: /^tasks\.erase\(/,
    older: /^start of again\S+: beside /m,
    newer: /^(result: \d+\n)?([^:\n]*\bagain\d[^:\n]*: \(none\)\n?)+$/,
    holds: (difference) => missed(difference) >= 0,
    changelog: "A task with a unique key starts only when the key's former holders have ended.",
    plan: '{"script":[{"kind":"call","label":2,"name":"child","script":[{"kind":"step","label":0,"name":"do","ms":1500}]}],"calls":[{"label":1,"after":0,"delayMs":100,"actions":["order.cancel()","orders.submit()"]},{"label":2,"after":0,"delayMs":100,"actions":["tasks.erase({ labels })"]}],"unique":"finished"}',
  },
  // A workflow that is submitted during the call outlasts its `waitMs`, so nothing is deleted.
  {
    part: "workflows",
    scenario: /^(?=.*tasks\.erase\().*orders\.submit/s,
    fact: /^orders\.submit/,
    older: /^call \S+ tasks\.erase.*: \d+(\n(task .*: \(none\)|(step |start of |effects\/)again.*))+$/,
    newer: /^call \S+ tasks\.erase.*: TIMEOUT\n(?!.*by the library)/s,
    changelog: "`erase()` [waits for the tasks that are submitted during the call]",
    isRace: true,
    plan: '{"script":[{"kind":"loop","label":12,"count":2,"body":[{"kind":"call","label":1,"name":"n1","script":[{"kind":"sleep","label":3,"name":"n3","ms":2500}]}]}],"calls":[{"label":4,"delayMs":100,"actions":["orders.submitAll()"]},{"label":5,"after":1,"delayMs":100,"actions":["tasks.erase({ labels })"]}]}',
  },
  // That workflow runs instead of being cancelled, and its children are erased too.
  {
    part: "workflows",
    scenario: /tasks\.erase\(/,
    fact: /^orders\.submit.* during an erase$/,
    older: /^[^:]*\bagain\d/m,
    newer: /^(?!.*by the library)/s,
    holds: ({ older, newer }) => {
      const [before, after] = [older, newer].map((lines) => withoutResubmitted(lines).join("\n"));
      const count = (line: string): number => Number(/^call \S+ tasks\.erase.*: (\d+)$/.exec(line)?.[1]);
      return !/^task again[\d.]+: cancelled/m.test(newer) && (after === "" || count(after) > count(before));
    },
    changelog: "`erase()` [waits for the tasks that are submitted during the call]",
    plan: '{"script":[{"kind":"onCancel","label":0,"name":"n0","ms":1200},{"kind":"sleep","label":1,"name":"n1","ms":2500},{"kind":"step","label":2,"name":"n2"}],"calls":[{"label":1,"after":1,"delayMs":300,"actions":["tasks.erase({ labels })"]},{"label":2,"after":1,"delayMs":1000,"actions":["orders.submit()"]}]}',
  },
  // Coordination
  {
    part: "coordination",
    scenario: /"fault":"late"/,
    fact: /^(lock|lead): acknowledged write after a late one$/,
    older: "undone",
    newer: "kept",
    changelog: "A guarded write with an unknown outcome no longer undoes the holder's later writes.",
    plan: '{"script":[{"kind":"lock","label":1,"name":"a","count":2,"fault":"late"}]}',
  },
  {
    part: "coordination",
    scenario: /"fault":"(aborted|timed out)"/,
    fact: /^(lock|lead): write 1 that gives up after an unknown outcome$/,
    // It gives up while the earlier write is being stopped, so it is never sent.
    older: /^(OUTCOME_UNKNOWN|UNAVAILABLE)$/,
    newer: /^(TIMEOUT|ABORTED)$/,
    changelog: "It is [applied before the next one, or never]",
    plan: '{"script":[{"kind":"lock","label":1,"name":"a","forMs":1100,"fault":"lost"},{"kind":"lock","label":2,"name":"b","atMs":700,"fault":"aborted"}]}',
  },
  {
    part: "coordination",
    scenario: /"outage"/,
    fact: /^(lock|lead|own): .*write.* after an unknown outcome$/,
    older: "UNAVAILABLE",
    // The outage, the session or the process can end during the wait.
    newer: /^(TIMEOUT|ok|FENCED|SESSION_LOST|\(none\))$/,
    changelog: "If that next write has a `timeoutMs`, it waits that long for an outage to end",
    plan: '{"script":[{"kind":"lock","label":1,"name":"a","forMs":1100,"fault":"lost"},{"kind":"outage","label":2,"atMs":700,"forMs":4400}]}',
  },
  {
    part: "coordination",
    scenario: /"stall"/,
    fact: /^(lock|lead): write 2 after an unknown outcome$/,
    older: "ok",
    // A stall that outlasts the session begins while the earlier write is being stopped, so this one is never sent.
    newer: "FENCED",
    holds: ({ scenario }) =>
      tiesWithWrite(JSON.parse(scenario), 2).some(({ kind, forMs = 0 }) => kind === "stall" && forMs > 3_000),
    changelog: "It is [applied before the next one, or never]",
    plan: '{"script":[{"kind":"lock","label":1,"name":"b","forMs":2500,"count":4,"isSteady":true,"fault":"aborted","client":1},{"kind":"stall","label":2,"atMs":700,"forMs":4400,"client":1}],"latenciesMs":{"1":12}}',
  },
  {
    part: "coordination",
    scenario: /"crash"/,
    fact: /^(lock|lead): write 3$/,
    older: "ok",
    // Stopping the first write has delayed the later ones by a round trip, so the crash precedes the response.
    newer: "(none)",
    holds: ({ scenario }) => tiesWithWrite(JSON.parse(scenario), 3).some(({ kind }) => kind === "crash"),
    changelog: "It is [applied before the next one, or never]",
    plan: '{"script":[{"kind":"lock","label":1,"name":"a","forMs":2500,"count":4,"isSteady":true,"fault":"lost","client":2},{"kind":"crash","label":3,"atMs":1400,"client":2}],"latenciesMs":{"2":12}}',
  },
  {
    part: "coordination",
    scenario: /"register"/,
    fact: "register: register at its holder's address",
    older: "TAKEN",
    // It gets the ID, or its wait is ended by its signal, by `close()` or by a crash.
    newer: /^(ok|ABORTED|CLOSED|\(none\))$/,
    changelog: "`services.register()` [waits for a crashed process]",
    plan: '{"script":[{"kind":"register","label":1,"name":"a","forMs":6000},{"kind":"crash","label":2,"atMs":700},{"kind":"register","label":3,"name":"a","atMs":1400}]}',
  },
  {
    part: "coordination",
    scenario: /"register"/,
    fact: "register: ms of register at its holder's address",
    older: /^\d+$/,
    newer: /^\d+$/,
    // A live holder is recognized within the session's TTL, once the caller can run and reach the store.
    holds: ({ scenario, older, newer }) => Number(newer) - Number(older) < 3_000 + interruptedMs(scenario),
    changelog: "A live one with all three gives `TAKEN` after its next renewal.",
    plan: '{"script":[{"kind":"register","label":1,"name":"a","forMs":6000},{"kind":"register","label":2,"name":"a","atMs":700,"client":1}]}',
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
