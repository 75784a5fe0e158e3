/** The rules that a snooze, an unhandled failure and a cancellation are not lost. */
import { instructionsIn } from "../../../../src/simulator/cluster/steps/script.ts";
import { CLEANUP_FAILED } from "../cancellations.ts";
import { type History, ROOT_ID, successive } from "../history.ts";
import { broken, type Findings, tolerated } from "./finding.ts";

/** A step's snooze never reaches the handler, and uses no attempt. */
export function* snoozes({ decisions, runs, executions }: History): Findings {
  const caught = decisions.map(({ run, error }) => [run, error] as const);
  for (const [run, text] of [...caught, ...runs.map((each) => [each, each.end?.detail] as const)]) {
    // The combination tests also snooze in the handler itself.
    if (text?.startsWith("snoozed for") && executions.some(({ isSnooze }) => isSnooze))
      yield run.isByOldRelease ? tolerated("reached the release's handler", text) : broken("reached the handler", text);
  }
  for (const [first, next] of successive(executions, ({ key }) => key)) {
    if (first.isSnooze && next.attempt > first.attempt) yield broken("used an attempt", next.id);
  }
}

/** A task does not succeed if a step has failed whose `await` the handler has skipped. */
export function* unhandled(history: History): Findings {
  // Workers of 0.10 only warn.
  if (history.mayBeUnmarked) return;
  const deferred = instructionsIn(history.program.script).flatMap((each) =>
    each.kind === "later" ? [each.first] : [],
  );
  for (const { at, run, time } of history.ofKind(history.calls, "step")) {
    if (!history.hasCommitted(run) || time > (run.end?.time ?? 0)) continue;
    if (!deferred.some((each) => each === history.instructionAt(at))) continue;
    if (history.laterAwaits.some((each) => each.run === run && each.at === at)) continue;
    if (!history.executions.some((each) => each.at === at && each.end?.isSuccess))
      yield broken("a failure was lost", at);
  }
}

/** After `cancel()`, a task is done or cancelled, or its cleanup has failed. The call is refused only after a failure. */
export function* cancellations(history: History): Findings {
  const { state, reason = "" } = history.tasks.get(ROOT_ID) ?? {};
  for (const { time, result } of history.cancellations) {
    if (result === "refused") {
      if (history.program.cancelKeepsSteps && history.cancellations.at(-1)?.time === time)
        yield broken("refused with keepSteps", `at ${time}`);
      const calls = history.ofKind(history.calls, "call", "spawn");
      const hasFailure =
        calls.length > 0 || history.executions.some(({ end, isSnooze }) => !isSnooze && !end?.isSuccess);
      yield (hasFailure ? tolerated : broken)("refused for a failed task", `at ${time}`);
    } else if (!history.mayBeUnmarked) {
      if (state === "failed" && !reason.startsWith(CLEANUP_FAILED)) yield broken("the task stayed failed", reason);
      const hadFailed = history.program.cancelsFailed && history.failures.some((each) => each.time < time);
      const resumed = history
        .ofKind(history.executions, "step")
        .find(({ run }) => run.taskId === ROOT_ID && run.time > time);
      if (hadFailed && resumed) yield broken("the task was resumed", resumed.id);
    }
  }
}
