/** The rules that a replay or a retry sees and does what the first run did. */
import { instructionsIn } from "../../../../src/simulator/cluster/steps/script.ts";
import { executionIn, isInjected } from "../errors.ts";
import { type Decision, type Event, type History, positionIn, ROOT_ID, successive } from "../history.ts";
import { pairedAt } from "../refunds.ts";
import { broken, type Findings, tolerated } from "./finding.ts";
import { REFUSAL } from "./refusals.ts";

/** A step whose result the handler saw runs again if, and only if, `retry({ from })` discards it. */
export function* once(history: History): Findings {
  for (const { at, time, id } of history.executions) {
    const seen = history.results.findLast((each) => each.at === at && each.time < time);
    if (seen && !history.mayBeDiscarded(seen, time)) yield broken("a finished step ran again", id);
  }
  for (const { value, run } of history.results) {
    const execution = history.execution(value);
    if (execution && history.isDiscarded(execution, run.time))
      yield broken("a discarded result was used", execution.id);
  }
}

/** Release 0.10 lets a handler catch a step's snooze, and stores nothing that shows it. */
function isSnoozeOfOldRelease({ run, error }: Decision): boolean {
  return run.isByOldRelease === true && error?.startsWith("snoozed for") === true;
}

/** A position keeps its key, its child and its result, and shares none of them. */
export function* identity(history: History): Findings {
  const { results, executions, runs, calls } = history;
  // The steps of that catch block have then taken the numbers of later ones.
  const caught = history.decisions.find((each) => isSnoozeOfOldRelease(each) && history.isFollowed(each));
  if (caught) return yield tolerated("not checked: the release continued after a snooze", caught.at);
  for (const result of history.ofKind(results, "step", "call", "spawn", "race")) {
    const { at, value } = result;
    if (positionIn(String(value)) !== at)
      yield (wasStopped(history, result) ? tolerated : broken)("a call got another's result", `${at} got ${value}`);
    if (history.execution(value)?.end?.isSuccess === false) yield broken("a failed attempt gave a result", `${value}`);
  }
  for (const { at, run, time, error = "" } of history.decisions) {
    const origin = history.execution(executionIn(error));
    if (origin?.run.scope !== run.scope) continue;
    const earlier = calls.filter((call) => call.run === run && call.time < time);
    if (earlier.some((call) => call.at === origin.at) && history.contains(at, origin.at)) continue;
    yield broken("a call got another's error", `${at} caught ${error}`);
  }
  // A run that a rewind has superseded can see its results after the next run.
  const inOrderOfRuns = results.toSorted((a, b) => a.run.time - b.run.time);
  for (const [first, next] of successive(inOrderOfRuns, ({ at }) => at)) {
    if (first.value === next.value || history.mayBeDiscarded(first, next.time)) continue;
    yield broken("a result changed", `${first.at} gave ${first.value}, then ${next.value}`);
  }
  for (const [first, next] of successive(executions, ({ at }) => at)) {
    if (first.key !== next.key && !history.mayBeDiscarded(first, next.time)) {
      yield broken("a key changed", `${first.at} had ${first.key}, then ${next.key}`);
    }
    if (
      first.key === next.key &&
      history.isDiscarded(first, next.time) &&
      results.some(({ value }) => value === first.id)
    ) {
      yield broken("a discarded step kept its key", next.id);
    }
  }
  for (const [first, next] of successive(executions, ({ key }) => key)) {
    if (pairedAt(history.program.order, first.at) !== pairedAt(history.program.order, next.at))
      yield broken("two steps shared a key", `${first.id} and ${next.id}`);
  }
  const children = runs.filter(({ taskId }) => taskId !== ROOT_ID);
  for (const [first, next] of successive(children, ({ scope }) => positionIn(scope))) {
    const call = calls.find(({ at }) => at === positionIn(first.scope));
    if (first.taskId === next.taskId || (call && history.mayBeDiscarded(call, next.time))) continue;
    yield broken("a call had two children", next.scope);
  }
}

/** A decision never changes once a step or a suspension has followed it, and no step follows an error of the library's own. */
export function* decisions(history: History): Findings {
  const binding = new Map<string, Decision>();
  for (const next of history.decisions) {
    const hasConsequence = history.isFollowed(next) || history.hasCommitted(next.run);
    // The calls of a run that has ended reject, and a handler may catch that.
    if (next.error !== undefined && !isInjected(next.error) && !isOfChild(next.error)) {
      if (hasConsequence && !isSnoozeOfOldRelease(next))
        yield broken("the handler continued after an error of the library", `${next.at}: ${next.error}`);
      continue;
    }
    const first = binding.get(next.at);
    const isLossy = followsLossyRead(history, next);
    const hasChanged = first && describe(first) !== describe(next) && !mayChange(history, first, next.time);
    const lacksClass =
      hasChanged &&
      first.error === next.error &&
      callsNoStep(history, next) &&
      (isLossy || followsLossyRead(history, first));
    // The answer of a run that knows the class is the one that later runs must give.
    const isKept = lacksClass && isLossy;
    if (!isKept && (hasConsequence || (!first && precedesSuspension(history, next)))) binding.set(next.at, next);
    if (!hasChanged) continue;
    const detail = `${next.at}: ${describe(first)}, then ${describe(next)}`;
    if (isLossy && !hasConsequence) yield tolerated("a replay stopped at what an error's copy has lost", detail);
    else if (lacksClass) yield tolerated("a catch without steps differed for an unlisted class", detail);
    else if (next.at.endsWith("/input")) yield broken("the input changed", detail);
    else if (first.error && first.error === next.error) yield broken("the test of an error changed", detail);
    else yield broken("a decision changed", detail);
  }
}

/** An unchanged handler never leaves its stored history. */
export function* path({ warnings, program, lossyReads, faults }: History): Findings {
  for (const { code, text, time } of warnings) {
    if (code !== "QUORATE_CHANGED_PATH") continue;
    // The same code reports a schema whose output changes, which these schemas do on purpose.
    if (text.includes("its schema") && program.schema !== "constant") continue;
    if (program.change !== undefined && faults.some((fault) => fault.time < time)) continue;
    yield lossyReads.some((read) => read.time < time)
      ? tolerated("changed by what an error's copy has lost", text)
      : broken("a changed path was reported", text);
  }
}

/** Whether neither branch of a test for the unlisted class leaves a trace in the store. */
function callsNoStep(history: History, { at, run, time }: Decision): boolean {
  const node = history.instructionAt(at);
  if (node?.kind !== "try" || node.test !== "unlisted") return false;
  if (instructionsIn([...(node.recovery ?? []), ...(node.otherwise ?? [])]).some((each) => "name" in each))
    return false;
  if (node.otherwise !== undefined) return true;
  // A rethrow skips what follows. Only the `finally` blocks around it run on both paths.
  const finalizers = instructionsIn(history.program.script).flatMap((each) =>
    each.kind === "try" && instructionsIn([each]).includes(node) ? instructionsIn(each.finalizer ?? []) : [],
  );
  return history.calls
    .filter((call) => call.run === run && call.time > time)
    .every((call) => finalizers.some((each) => each === history.instructionAt(call.at)));
}

/** Finds a test of an unlisted class whose wrong branch begins with another call of the name that followed the right one. */
export function sameNameInBothBranches(history: History): Decision | undefined {
  const steps = history.calls.filter(({ at }) => history.instructionAt(at)?.kind !== "onCancel");
  const nextCall = (event: Event): string | undefined =>
    steps.find(({ run, time }) => run === event.run && time > event.time)?.at;
  const pair = successive(history.decisions, ({ at }) => at).find(([first, next]) => {
    const [right, wrong] = [nextCall(first), nextCall(next)];
    if (right === undefined || wrong === undefined || right === wrong) return false;
    if (first.choice === next.choice || first.error !== next.error || !followsLossyRead(history, next)) return false;
    const node = history.instructionAt(next.at);
    const isSameKind = history.instructionAt(right)?.kind === history.instructionAt(wrong)?.kind;
    return (
      node?.kind === "try" && node.test === "unlisted" && isSameKind && history.nameAt(right) === history.nameAt(wrong)
    );
  });
  return pair?.[1];
}

/** Whether the run had read what an error's copy has lost, and neither ran a step nor committed after the event. */
function wasStopped(history: History, event: Event): boolean {
  return followsLossyRead(history, event) && !history.isFollowed(event) && !history.hasCommitted(event.run);
}

function followsLossyRead({ lossyReads }: History, event: Event): boolean {
  return lossyReads.some(({ run, time }) => run === event.run && time < event.time);
}

/** Only a suspension, a fault or a refusal ends a run without the handler noticing. */
function precedesSuspension(history: History, { run, time }: Decision): boolean {
  const nextRun = history.runs.find((each) => each.scope === run.scope && each.time > time);
  if (run.end || history.faults.some((fault) => fault.time > run.time && fault.time < (nextRun?.time ?? Infinity)))
    return false;
  const isRefused = history.failures.some(
    (each) => each.time > time && each.time < (nextRun?.time ?? Infinity) && REFUSAL.test(each.text),
  );
  if (isRefused && run.taskId === ROOT_ID) return false;
  return history
    .ofKind(history.calls, "sleep", "receive", "request", "call")
    .some((call) => call.run === run && call.time > time);
}

function isOfChild(error: string): boolean {
  return /^(the )?task \S+:call:.* failed/.test(error);
}

function describe({ choice, error }: Decision): string {
  return error === undefined ? choice : `${choice} for ${error}`;
}

/** `retry()` repeats a step whose error was rethrown, and `from` whatever had not happened before its step. */
function mayChange(history: History, first: Decision, end: number): boolean {
  if (first.at.endsWith("/input")) return false;
  return history.retriesBetween(first.time, end).some(({ from, time: retriedAt }) => {
    if (first.isRethrown) return true;
    if (from?.run.scope !== first.run.scope) return false;
    const kept = history.decisions.find(({ at, run, time }) => at === first.at && run === from.run && time < from.time);
    // What an earlier retry has decided again since then was decided after the selected step.
    return kept === undefined || mayChange(history, kept, retriedAt);
  });
}
