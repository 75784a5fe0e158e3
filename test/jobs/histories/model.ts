/**
 * The rules of a key's history. They depend only on the order of the journal, never on how long something has taken.
 * A key's submissions have the order of their calls, or in SQL transactions of their commits. An erasure begins a new history.
 */
import type { Entry, History, Step, Submitted } from "./history.ts";
import type { Key, Plan } from "./plan.ts";
import { BOOKING } from "./workers.ts";

type At<T> = T & { readonly at: number };

interface KeyHistory {
  readonly key: Key;
  /** From one erasure of its customer to the next. */
  readonly entries: readonly At<Entry>[];
  readonly submitted: readonly At<Submitted>[];
  readonly steps: readonly At<Step>[];
  /** The position of the erasure or release that ends the time in which parked tasks wait. */
  readonly closedAt: number;
  /** Empty if the history is erased. */
  readonly tasks: History["tasks"];
  readonly isErased: boolean;
}

const isStep = (entry: Entry): entry is Step => "items" in entry;
const isWork = ({ type }: Step): boolean => type !== "undo";
const isCreator = ({ outcome }: Submitted): boolean => outcome?.duplicate === false;
const nameOf = ({ submission }: Submitted): string => `submission ${submission.n}`;

export function violationsOf(plan: Plan, history: History): string[] {
  const ofKeys = plan.keys.flatMap((key) => historiesOf(key, history));
  const check = (each: KeyHistory): string[] =>
    [...COMMON, ...RULES[each.key.mode]].flatMap((rule) =>
      Array.from(rule(each), (problem) => `${each.key.name}, ${rule.name}: ${problem}`),
    );
  return [...ofKeys.flatMap(check), ...followerProblems(history), ...refundProblems(history)];
}

function historiesOf(key: Key, { journal, tasks }: History): KeyHistory[] {
  const all = journal.map((entry, at) => ({ ...entry, at }));
  const ends = all.filter(
    (each) => each.type === "release" || (each.type === "erase" && each.customer === key.customer),
  );
  let from = 0;
  return ends.map((end) => {
    const isErased = end.type === "erase";
    const [start, to] = [from, (from = isErased ? end.endedAt : all.length)];
    const entries = all.slice(start, to).filter((each) => (each.submission ?? each).key?.name === key.name);
    const [submitted, steps] = [entries.filter((each) => each.type === "submitted"), entries.filter(isStep)];
    return { key, entries, submitted, steps, closedAt: end.at, tasks: isErased ? new Map() : tasks, isErased };
  });
}

function* onlySubmittedWorkRuns({ submitted, steps }: KeyHistory): Generator<string> {
  for (const { id, items, type, at } of steps) {
    const unknown = items.find((n) => !submitted.some((each) => each.submission.n === n && each.at < at));
    if (unknown !== undefined) yield `${id} ran ${type} for ${unknown}, which was rolled back or erased`;
  }
}

function* everyTaskEndsAsItsStepsSay({ entries, submitted, steps, tasks, isErased }: KeyHistory): Generator<string> {
  for (const id of isErased ? [] : new Set(submitted.map(({ outcome }) => outcome.id))) {
    const { state = "missing", replacedBy, items = [] } = tasks.get(id) ?? {};
    const has = (type: string): boolean =>
      steps.some((each) => each.id === id && each.type === type && !each.isDescendant);
    const isCancelled = replacedBy !== undefined || entries.some((each) => each.type === "cancel" && each.id === id);
    const { hasCleanup } = submitted.find(({ submission }) => submission.n === items.at(-1))?.submission ?? {};
    const isRight = {
      done: has("send"),
      failed: has("fail"),
      cancelled: isCancelled && (has("undo") || !hasCleanup || !has("reserve")),
    };
    if (!isRight[state]) yield `${id} is ${state}`;
  }
}

/** Neither a step of a task, nor a cleanup of it or its descendants, follows the work of a later holder. */
function* holdersTakeTurns({ entries, closedAt, isErased }: KeyHistory): Generator<string> {
  /** The tasks that have begun, each with a task that has worked since. */
  const passedBy = new Map<string, string | null>();
  const failed = new Set<string>();
  for (const entry of entries.filter(({ at }) => !isErased || at < closedAt)) {
    if (entry.type === "retry" && entry.isAccepted) for (const each of [passedBy, failed]) each.delete(entry.id);
    // The cancellation of a failed task is never refused.
    if (!isStep(entry) || (entry.type === "undo" && failed.has(entry.id))) continue;
    const { id, type, isDescendant } = entry;
    if (passedBy.get(id)) yield `${type} of ${isDescendant ? "a descendant of " : ""}${id} follows ${passedBy.get(id)}`;
    if (type === "fail") failed.add(id);
    if (!isWork(entry)) continue;
    for (const other of passedBy.keys()) if (other !== id) passedBy.set(other, id);
    if (!passedBy.has(id)) passedBy.set(id, null);
  }
}

function* theNewestReplaces({ submitted, steps, tasks, isErased }: KeyHistory): Generator<string> {
  const replacing = submitted.filter(({ submission }) => submission.replaces);
  for (const each of replacing) {
    const later = replacing.filter(({ at }) => at > each.at);
    const worksOf = ({ submission }: Submitted) =>
      steps.filter((step) => isWork(step) && step.items.includes(submission.n));
    const lastWork = worksOf(each).at(-1)?.at ?? -1;
    if (later.flatMap(worksOf).some(({ at }) => at < lastWork)) yield `${nameOf(each)} ran after a later one`;
    if (later.length > 0 && each.submission.isParked && lastWork >= 0) yield `${nameOf(each)} ran although replaced`;
    if (isErased) continue;
    // Only a later plain submission makes a replacement a duplicate.
    if (!isCreator(each) && (each.transaction === undefined || later.every(({ transaction }) => transaction)))
      yield `${nameOf(each)} was dropped`;
    const replacedBy = isCreator(each) ? tasks.get(each.outcome.id)?.replacedBy : undefined;
    if (replacedBy !== undefined && replacedBy !== later.find(isCreator)?.outcome.id)
      yield `${nameOf(each)} is replaced by ${replacedBy}`;
  }
}

function* noRetryPassesAReplacement({ entries, submitted, steps }: KeyHistory): Generator<string> {
  for (const { id, at, isAccepted } of entries.filter((each) => each.type === "retry")) {
    const { items } = steps.find((each) => each.id === id);
    const own = submitted.find(({ submission }) => submission.n === items[0]);
    const between = submitted.filter((each) => each.at > own.at && each.at < at);
    const runsAgain = steps.some((each) => each.id === id && each.at > at && isWork(each));
    if (runsAgain && between.some(({ submission }) => submission.replaces)) yield `${id} ran after its replacement`;
    // An earlier relay can still be on its way, and an earlier task can be retried.
    const rivals = entries.filter(
      (each) =>
        each.at < at &&
        (each.type === "retry"
          ? each.isAccepted && each.id !== id
          : each.type === "submitted" && each.at !== own.at && (each.at > own.at || each.transaction !== undefined)),
    );
    if (!isAccepted && rivals.length === 0) yield `the retry of ${id} was refused for no other task`;
  }
}

function* everyRetryIsAccepted({ entries }: KeyHistory): Generator<string> {
  for (const each of entries) if (each.type === "retry" && !each.isAccepted) yield `${each.id} was not retried`;
}

function* aHolderDropsDuplicates({ key, entries, submitted, steps }: KeyHistory): Generator<string> {
  const keeping = submitted.filter(({ submission, outcome }) => outcome !== undefined && !submission.replaces);
  for (const each of keeping) {
    const { id, duplicate, knownAt } = each.outcome;
    if (duplicate) {
      if (
        !submitted.some((other) => isCreator(other) && other.outcome.id === id) &&
        submitted.every((other) => other.outcome)
      )
        yield `${nameOf(each)} was dropped for ${id}, which is not of its key`;
      if (key.mode === "started" && steps.some((step) => step.id === id && step.at < each.at))
        yield `${nameOf(each)} was dropped for ${id}, which had started`;
      continue;
    }
    const mayFree = (entry: At<Entry>, holder: At<Submitted>): boolean =>
      entry.at < knownAt &&
      entry.at !== holder.at &&
      (entry.type === "cancel" ? entry.id === holder.outcome.id : entry.submission?.replaces === true);
    const holder = submitted.find(
      (other) =>
        isCreator(other) &&
        other.submission.isParked &&
        other.outcome.knownAt <= each.at &&
        !entries.some((entry) => mayFree(entry, other)),
    );
    if (holder !== undefined) yield `${nameOf(each)} has a task although ${nameOf(holder)} holds the key`;
  }
  for (const [transaction, together] of Map.groupBy(keeping.filter(isCreator), (each) => each.transaction)) {
    if (transaction !== undefined && together.length > 1)
      yield `${together.map(nameOf).join(" and ")} both have a task`;
  }
}

function* theLastInputRuns({ entries, submitted, steps, tasks, isErased }: KeyHistory): Generator<string> {
  for (const [index, each] of submitted.entries()) {
    const { n, isParked } = each.submission;
    if (isParked && index < submitted.length - 1 && steps.some(({ items }) => items.includes(n)))
      yield `${nameOf(each)} ran although a later one came in its window`;
    if (isErased) continue;
    const { id } = each.outcome;
    const isLast = submitted.findLast(({ outcome }) => outcome.id === id) === each;
    if (isLast && tasks.get(id)?.items.join() !== `${n}`) yield `${id} lacks the input of ${nameOf(each)}`;
    if (entries.some((entry) => entry.type === "cancel" && entry.id === id && entry.at < each.at))
      yield `${nameOf(each)} has joined the cancelled ${id}`;
  }
}

function* eachItemIsInOneTask({ submitted, tasks, isErased }: KeyHistory): Generator<string> {
  if (isErased) return;
  const byTask = Map.groupBy(submitted, ({ outcome }) => outcome.id);
  for (const [id, own] of byTask) {
    const { items = [] } = tasks.get(id) ?? {};
    if (items.length !== own.length || own.some(({ submission }) => !items.includes(submission.n)))
      yield `${id} has ${items.join()} instead of ${own.map(nameOf).join(", ")}`;
  }
  // A plain submission can overtake a relay.
  for (const kind of Map.groupBy(submitted, ({ transaction }) => transaction === undefined).values()) {
    const expected = kind.map(({ submission }) => submission.n);
    const ids = new Set(kind.map(({ outcome }) => outcome.id));
    const found = [...ids].flatMap((id) => tasks.get(id)?.items ?? []).filter((n) => expected.includes(n));
    if (found.join() !== expected.join()) yield `the items ${expected.join()} have the order ${found.join()}`;
  }
}

const COMMON = [onlySubmittedWorkRuns, everyTaskEndsAsItsStepsSay];
const RULES = {
  replace: [holdersTakeTurns, aHolderDropsDuplicates, noRetryPassesAReplacement, theNewestReplaces],
  finished: [holdersTakeTurns, aHolderDropsDuplicates, noRetryPassesAReplacement],
  started: [aHolderDropsDuplicates, everyRetryIsAccepted],
  debounce: [theLastInputRuns, everyRetryIsAccepted],
  collect: [eachItemIsInOneTask, everyRetryIsAccepted],
};

/** Returns how many followers a task's endings have too many, by their state. */
function surplusOf({ journal, followers }: History, id: string, state: string): { failed: number; cancelled: number } {
  const count = (ending: string): number =>
    [...followers.values()].filter((each) => each.id === id && each.state === ending).length;
  const retries = journal.filter((each) => each.type === "retry" && each.id === id && each.isAccepted).length;
  const failed = count("failed") - retries - Number(state === "failed");
  // The journal does not tell whether a cancellation has come before or after the failure was stored.
  const mayHaveFailed =
    state === "cancelled" && retries === 0 && journal.some((each) => each.type === "fail" && each.id === id);
  return {
    failed: mayHaveFailed && failed === 1 ? 0 : failed,
    cancelled: count("cancelled") - Number(state === "cancelled"),
  };
}

export function lacksFollower(history: History): boolean {
  return history.tasks.values().some(({ id, state }) => Math.min(...Object.values(surplusOf(history, id, state))) < 0);
}

function* followerProblems(history: History): Generator<string> {
  for (const { id, state } of history.tasks.values()) {
    for (const [ending, surplus] of Object.entries(surplusOf(history, id, state)))
      if (surplus !== 0) yield `followers: the number for ${id} as ${ending} is off by ${surplus}`;
  }
  for (const { type, id, state, replacedBy } of history.followers.values()) {
    if (type !== BOOKING) yield `followers: a follower's own ${type} got one`;
    const task = history.tasks.get(id);
    if (state === "cancelled" && task !== undefined && replacedBy !== task.replacedBy)
      yield `followers: that of ${id} has the successor ${replacedBy}`;
  }
}

/** An erasure waits for the refund of each cleanup that it has caused. */
function* refundProblems({ journal }: History): Generator<string> {
  for (const [at, erasure] of journal.entries()) {
    if (erasure.type !== "erase" || erasure.calls > 1) continue;
    const [before, during] = [journal.slice(0, at), journal.slice(at, erasure.endedAt)];
    for (const { id, key, items, isDescendant } of during.filter((each) => each.type === "undo")) {
      const own = before.findIndex((each) => each.submission?.n === items[0]);
      const wasCancelled = before.some((each, index) =>
        each.type === "cancel"
          ? each.id === id
          : each.submission?.replaces &&
            each.submission.key.name === key.name &&
            index !== own &&
            (index > own || each.transaction),
      );
      if (isDescendant || wasCancelled || key.customer !== erasure.customer) continue;
      if (!during.some((each) => each.type === "refund" && each.id === id)) yield `erasing: ${id} got no refund`;
    }
  }
}
