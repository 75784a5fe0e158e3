/** The rules about what a task writes: effects, streams and published values. */
import { FINAL_STATES } from "../final-state.ts";
import type { Effect, History } from "../history.ts";
import { broken, type Findings } from "./finding.ts";

/** An effect commits once, if and only if its owner does: a step that succeeded, or the run that completed the task. */
export function* effects(history: History): Findings {
  for (const [key, { value, version }] of history.committed) {
    // A run that has ended may add the same effect after the last one has.
    const added = history.effects.filter((each) => each.key === key && each.value === value);
    const effect = added.find((each) => unfitOwner(history, each) === null) ?? added.at(-1);
    if (version !== 1) yield broken("committed twice", key);
    if (effect === undefined) yield broken("committed, but never added", key);
    const owner = effect && unfitOwner(history, effect);
    if (owner) yield broken(`committed for ${owner}`, `${key} = ${value}`);
  }
  for (const effect of history.effects) {
    if (isDue(history, effect) && history.committed.get(effect.key)?.value !== effect.value)
      yield broken("lost", `${effect.key} = ${effect.value}`);
  }
}

/** Describes the owner of an effect that must not commit. */
function unfitOwner(history: History, { run, execution }: Effect): string | null {
  const last = history.runs.findLast(({ scope }) => scope === run.scope) ?? run;
  // A task can be cancelled, or its worker can crash, between a continuation and the next run.
  const hasContinued = last.end?.by === "continue";
  if (!hasContinued && !history.hasCommitted(last)) return "a task that is not done";
  if (execution === undefined) return run === last ? null : "an earlier run";
  if (execution.end?.isSuccess === false) return "a failed step";
  if (history.isDiscarded(execution, Infinity)) return "a discarded step";
  const isStored = hasContinued ? execution.end : history.tasks.get(run.taskId)?.stored.includes(execution.id);
  return isStored ? null : "an unfinished step";
}

function isDue(history: History, { run, at, time, execution }: Effect): boolean {
  const last = history.runs.findLast(({ scope }) => scope === run.scope) ?? run;
  const endedAt = last.end?.time ?? 0;
  if (!history.hasCommitted(last)) return false;
  if (execution === undefined) return run === last && time < endedAt;
  if (history.results.some((each) => each.run === last && each.value === execution.id && each.time < endedAt))
    return true;
  const isReached = history.calls.some((call) => call.run === last && call.at === at && call.time < endedAt);
  return isReached && history.tasks.get(run.taskId)?.stored.includes(execution.id) === true;
}

/** A handler's append happens once, a step's entries carry its name, and the last publish stands. */
export function* outputs(history: History): Findings {
  for (const [id, { state, entries, published }] of history.tasks) {
    if (!FINAL_STATES.includes(state)) continue;
    const calls = history.calls.filter(({ run }) => run.taskId === id);
    const firstCalls = calls.filter((call) => calls.find(({ at }) => at === call.at) === call);
    const isSeen = ({ at }: { at: string }): boolean => history.results.some((each) => each.at === at);
    for (const call of history.ofKind(firstCalls, "append")) {
      const count = entries.filter(({ value }) => value === call.at).length;
      const repeats = history.retries.filter(({ from, time }) => from && history.mayBeDiscarded(call, time + 1)).length;
      if (count > 1 + repeats) yield broken("an append was repeated", call.at);
      if (count === 0 && isSeen(call)) yield broken("an append was lost", call.at);
    }
    for (const { id: value, at, work } of history.executions.filter(({ run }) => run.taskId === id)) {
      const own = entries.filter((entry) => entry.value === value);
      if (own.some(({ step }) => step !== history.nameAt(at))) yield broken("an entry has the wrong source", value);
      const isDone = history.results.some((each) => each.value === value);
      if (work.appends && isDone && own.length !== 1) yield broken("a step's entry was lost or repeated", value);
    }
    for (const call of history.ofKind(firstCalls, "publish").filter(isSeen)) {
      const seenAt = history.results.findLast(({ at }) => at === call.at) ?? call;
      const rewinds = history.retries.filter(({ isRewind }) => isRewind);
      // A rewind retracts the value.
      if (rewinds.some(({ time }) => history.mayBeDiscarded(seenAt, time + 1))) continue;
      const value = published.get(history.nameAt(call.at) ?? "");
      const written = history.results.find((each) => each.at === value && !history.mayBeDiscarded(each, Infinity));
      if (value === undefined || (written && written.time < call.time))
        yield broken("a publish was lost", `${call.at}, for ${value}`);
    }
  }
}
