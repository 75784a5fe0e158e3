/** The rules about how steps and tasks end. */
import { CLEANUP_FAILED } from "../cancellations.ts";
import { executionIn, isInjected } from "../errors.ts";
import { FINAL_STATES } from "../final-state.ts";
import { type History, ROOT_ID, successive } from "../history.ts";
import { pairedAt } from "../refunds.ts";
import { broken, type Findings, tolerated } from "./finding.ts";
import { REFUSAL } from "./refusals.ts";

const CLEANUP_ATTEMPTS = 5;

/** A step and a task use no more attempts than they have, and a handler sees only a step's last error. */
export function* attempts(history: History): Findings {
  const { attempts: ofTask = 1 } = history.program;
  const inherited = ofTask > 1 ? ofTask : undefined;
  const limitAt = (at: string): number | undefined => {
    const { kind, attempts: own } = history.instructionAt(at) as { kind: string; attempts?: number };
    return kind === "onCancel"
      ? Math.max(CLEANUP_ATTEMPTS, ofTask)
      : (own ?? (history.mayBeUnmarked ? undefined : inherited));
  };
  const retriesBefore = (time: number): number =>
    history.retriesBetween(0, time).length + history.cleanupRetries.filter((each) => each < time).length;
  for (const [key, group] of Map.groupBy(
    history.executions.filter(({ isSnooze }) => !isSnooze),
    ({ at, run }) => `${at} after ${retriesBefore(run.time)} retries`,
  )) {
    const limit = limitAt(group[0]?.at ?? "");
    // An attempt is not counted if its run ends first.
    const counted = group.filter(({ run, end }) => end && end.time < (run.end?.time ?? Infinity));
    const isExceeded =
      counted.length > (limit ?? Infinity) + history.faults.length ||
      [...Map.groupBy(group, ({ run }) => run).values()].some(({ length }) => length > (limit ?? inherited ?? 1));
    if (isExceeded) yield broken("a step had too many", key);
  }
  for (const { error = "" } of history.decisions) {
    const failed = history.execution(executionIn(error));
    if (!failed || failed.work.error === "nonRetryable") continue;
    if (failed.attempt < (limitAt(failed.at) ?? 1)) yield broken("a step had too few", failed.id);
  }
  for (const [key, runs] of Map.groupBy(
    history.runs,
    ({ scope, time }) => `${scope} after ${retriesBefore(time)} retries`,
  )) {
    // The count starts again with each call that succeeds.
    const calls = history.calls.filter(({ run }) => runs.includes(run));
    const others = history.ofKind(calls, "sleep", "receive", "request", "call", "spawn", "append", "publish");
    const steps = history.executions.filter(({ run, end }) => runs.includes(run) && end?.isSuccess);
    const limit = (history.program.attempts ?? 1) * (1 + new Set([...others, ...steps].map(({ at }) => at)).size);
    // A snooze under a lock rejects the calls, but uses no attempt.
    const thrown = runs.filter(({ end }) => end?.by === "throw" && !end.detail.endsWith("until one of its waits ends"));
    const precedesEffect = ({ run, time, end }: History["executions"][number]): boolean =>
      history
        .ofKind(history.effects, "effect")
        .some((each) => each.run === run && time < each.time && each.time < (end?.time ?? Infinity));
    // A write beside a function that has timed out restarts the handler once, which uses no attempt.
    const restarts = thrown.filter((run) =>
      history.executions.some(
        (each) =>
          each.run === run &&
          each.work.error === "timeout" &&
          (run.end?.detail.endsWith("has ended without this step") || precedesEffect(each)),
      ),
    );
    if (history.faults.length === 0 && thrown.length - restarts.length > limit)
      yield broken("a task had too many", key);
  }
}

/** A cancelled task undoes each step that it has started, in reverse order, and starts no other. No other task cleans up. */
export function* cleanups(history: History): Findings {
  for (const [id, { state, reason }] of history.tasks) {
    const executions = history.executions.filter(({ run }) => run.taskId === id);
    const ran = history.ofKind(executions, "onCancel");
    if (state !== "cancelled" && !(state === "failed" && reason?.startsWith(CLEANUP_FAILED))) {
      if (ran[0] && FINAL_STATES.includes(state)) yield broken("ran without a cancellation", ran[0].id);
      continue;
    }
    const late = history.ofKind(executions, "step").find(({ time }) => time > (ran[0]?.time ?? Infinity));
    if (late) yield broken("a step started during the cleanup", late.id);
    const last = history.runs.findLast(({ taskId }) => taskId === id);
    // Release 0.10 drops a cleanup that fails, snoozes or follows a refusal.
    const lost = last?.isByOldRelease ? tolerated : broken;
    const registered = history.ofKind(history.calls, "onCancel").filter(({ run }) => run.scope === last?.scope);
    for (const call of last?.end?.by === "continue" ? [] : registered) {
      // After a retry, the handler may not get to that call again.
      const isDue = history.isFollowed(call) && history.retriesBetween(call.time, Infinity).length === 0;
      const isRefunded = executions.some(
        ({ at, end }) => pairedAt(history.program.order, at) === call.at && end?.isSuccess,
      );
      if (isDue && !isRefunded && !ran.some(({ at }) => at === call.at)) yield lost("skipped", call.at);
    }
    for (const [at, group] of Map.groupBy(ran, (each) => each.at)) {
      const successes = group.filter(({ end }) => end?.isSuccess).length;
      if (successes === 0 && state === "cancelled") yield lost("dropped", at);
      if (successes > 1 && history.faults.every(({ kind }) => kind === "cancel")) yield broken("repeated", at);
    }
    for (const [first, next] of successive(ran, ({ run }) => run)) {
      const order = registered.filter(({ run }) => run === first.run).map(({ at }) => at);
      if (order.indexOf(first.at) < order.indexOf(next.at))
        yield broken("out of order", `${first.id} before ${next.id}`);
    }
  }
}

/** Every task ends: with its handler's result, by a cancellation, or with an injected or documented error. */
export function* outcome(history: History): Findings {
  const hasFault = (...kinds: string[]): boolean => history.faults.some(({ kind }) => kinds.includes(kind));
  for (const [id, { state, result }] of history.tasks) {
    const last = history.runs.findLast(({ taskId }) => taskId === id);
    if (!FINAL_STATES.includes(state)) {
      const detail = `${last?.scope} is ${state}`;
      yield history.waitsForDeploy
        ? tolerated("waits on what an error's copy has lost", detail)
        : broken("a task did not end", detail);
    }
    if (state === "done" && (last?.end?.by !== "return" || result !== last.scope))
      yield broken("the wrong result", `${last?.scope} gave ${String(result)}`);
    if (state === "cancelled" && id === ROOT_ID && !hasFault("cancel")) yield broken("cancelled without a request", id);
  }
  const { isExplicit } = history.program;
  const refused = isExplicit ? broken : tolerated;
  for (const { text, isAdvised } of history.refusedRetries) {
    if (isAdvised) yield broken("the recommended retry was refused", text);
    else if (!REFUSAL.test(text)) yield refused("retry() was refused", text);
  }
  for (const { time, text } of history.failures) {
    const retry = history.retriesBetween(0, time).at(-1);
    if (MIXED_UP.test(text) && retry?.isAdvised) yield broken("the recommended retry was refused", text);
    // The rule `refusals` judges these.
    else if (REFUSAL.test(text)) continue;
    else if (MIXED_UP.test(text) && retry) yield refused("a retried task refused to continue", text);
    else if (isInjected(text) || (CRASHED.test(text) && hasFault("kill", "drain"))) continue;
    else if (history.mayBeUnmarked && history.lossyReads.some((read) => read.time < time))
      yield tolerated("failed on what an error's copy has lost", text);
    else yield broken("an unexpected failure", text);
  }
}

const CRASHED = /crash/;
const MIXED_UP = /would take the stored|after retry\(\), several calls/;
