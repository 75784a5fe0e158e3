/**
 * Decides how a run goes on: a pure function from its state and an event to its next state and the commands for its worker.
 * The worker's `Attempt` stores that state first, and then performs the commands in order. A command may cause another event.
 *
 * What becomes of the task afterwards is decided by `../../handlers/attempts/life-cycle.ts`.
 */
import { advance as advanceAttempt, type Facts } from "../../handlers/attempts/life-cycle.ts";
import type { Suspension } from "../format/task/record.ts";
import { type Abort, isActive, isCached, isClosed, NEW_RUN, phaseOf, type RunState, startsSteps } from "./state.ts";

export type RunEvent =
  /** The worker has a claim for a new or a cached run. */
  | { readonly type: "start"; readonly isCleanup: boolean }
  | { readonly type: "return"; readonly result: unknown; readonly isContinuation: boolean; readonly hasSteps: boolean }
  | { readonly type: "throw"; readonly thrown: unknown }
  /** The handler has used its context, or the cache has given up the run. Only a waiting or cached run notices either. */
  | { readonly type: "use" | "evict" }
  /** The handler only waits, one of its waits may end soon, and nothing requires a suspension. */
  | { readonly type: "wait" }
  /** @param mayContinue whether a slot is free, and still nothing requires a suspension */
  | { readonly type: "waitEnded"; readonly mayContinue: boolean }
  /** The handler of a cancelled task has registered its cleanup steps, or cannot get further. */
  | { readonly type: "replayed" }
  /** A step was not started, because the worker stops too soon. */
  | { readonly type: "outOfTime" }
  /** No step, result or request is outstanding. */
  | { readonly type: "idle" }
  /** The steps that the handler has left behind have finished. */
  | { readonly type: "stepsFinished" }
  /** @param mayBeCached whether the store has all that a suspended run knows, so that it could continue without a replay */
  | { readonly type: "abort"; readonly abort: Abort; readonly facts: Facts; readonly mayBeCached: boolean }
  /** The worker has the outcome. `failure` is set if that is an error, and the handler has used steps. */
  | { readonly type: "close"; readonly failure: { readonly thrown: unknown } | null }
  /** These follow the commands `stop` and, for `close`, the end of the writes of steps. */
  | { readonly type: "stopped" | "stepsClosed" }
  /** A dry run has its findings. Its handler is told nothing, so that it does not clean up after the real task. */
  | { readonly type: "discard" };

export type Command =
  | { readonly type: "callHandler" | "replayHandler" | "continueHandler" }
  /** Gives the worker the result, at once or when the steps that the handler has left behind have finished. */
  | { readonly type: "resolve" | "finishSteps"; readonly result: unknown }
  /** Gives the worker the handler's error, or the reason of the abort. */
  | { readonly type: "rethrow" | "reject"; readonly thrown: unknown }
  /** Lets the running steps finish, and then closes again. */
  | { readonly type: "awaitSteps"; readonly thrown: unknown }
  /** Aborts the signal and the calls of a cancelled task's handler. */
  | { readonly type: "endReplay" }
  | { readonly type: "handOver" }
  /** If the worker has no capacity for another waiting run, the event `use` follows. */
  | { readonly type: "lendSlot" }
  | { readonly type: "endWait"; readonly needsSlot: boolean }
  /** Causes the abort `suspend`. With `isDue`, the task resumes at once, on any worker. */
  | { readonly type: "suspend"; readonly isDue: boolean }
  | { readonly type: "evict" }
  /** Hands over no more results. Those that only wait for their position are stored first, under the present stage. */
  | { readonly type: "stop" }
  /** @param commits whether the handler's result is committed, so that no later run repeats the unfinished steps */
  | { readonly type: "closeSteps" | "discardSteps"; readonly commits: boolean }
  | { readonly type: "abortSignal"; readonly reason: Abort["reason"] }
  | { readonly type: "stopTimers" | "flushSteps" }
  /** If the cache does not take the run, the event `use` follows. */
  | { readonly type: "cache"; readonly suspension: Suspension }
  | { readonly type: "uncache"; readonly isEvicted: boolean }
  /** The handler has ended after its run was closed, so a suspension may have come too early (`steps/late-work.ts`). */
  | { readonly type: "reportLateWork" };

export interface Transition {
  readonly state: RunState;
  readonly commands: readonly Command[];
}

/** Returns null if the event changes nothing. */
export function advance(state: RunState, event: RunEvent): Transition | null {
  if (isCached(state)) return advanceCached(state, event);
  if (state.stage === "waiting") return advanceWaiting(state, event);
  const { stage, ending, abort, isCleanup, isHandingOver } = state;
  const awaitsHandler = stage !== "new" && ending === null && !isCleanup;
  switch (event.type) {
    case "start":
      if (abort !== null) return to(state, { type: "reject", thrown: abort.reason });
      if (stage !== "new") return null;
      if (event.isCleanup) return to({ ...state, stage: "replaying", isCleanup: true }, { type: "replayHandler" });
      return to({ ...state, stage: "running" }, { type: "callHandler" });
    case "return": {
      if (!awaitsHandler) return null;
      const next = { ...state, ending: event.isContinuation ? "continued" : "returned" } as const;
      if (stage !== "running") return to(next, { type: "reportLateWork" });
      if (!event.hasSteps) return to(next, { type: "resolve", result: event.result });
      return to({ ...next, stage: "finishing" }, { type: "finishSteps", result: event.result });
    }
    case "throw": {
      if (!awaitsHandler) return null;
      const [next, rethrow] = [
        { ...state, ending: "thrown" },
        { type: "rethrow", thrown: event.thrown },
      ] as const;
      return stage === "running" ? to(next, rethrow) : to(next, rethrow, { type: "reportLateWork" });
    }
    case "use":
    case "evict":
    case "waitEnded":
      return null;
    case "wait":
      return isAtRest(state) ? to({ ...state, stage: "waiting" }, { type: "lendSlot" }) : null;
    case "replayed":
      return stage === "replaying" ? to({ ...state, stage: "cleaning" }, { type: "endReplay" }) : null;
    case "outOfTime":
      return isActive(state) ? to({ ...state, isHandingOver: true }) : null;
    case "idle":
      return isHandingOver && startsSteps(state) ? to(state, { type: "handOver" }) : null;
    case "stepsFinished":
      if (stage !== "finishing") return null;
      return isHandingOver ? to(state, { type: "handOver" }) : to({ ...state, stage: "returned" });
    case "abort":
      return onAbort(state, event);
    case "close":
      if (event.failure === null || abort !== null || isClosed(state)) return to(state, { type: "stop" });
      return to({ ...state, stage: "failing" }, { type: "awaitSteps", thrown: event.failure.thrown });
    case "stopped":
      return closed({ ...state, stage: stage === "ended" ? stage : "closing" }, stage === "returned");
    case "stepsClosed":
      return stage === "closing" ? to({ ...state, stage: "ended" }) : null;
    case "discard":
      return to({ ...state, stage: "ended" }, { type: "discardSteps", commits: stage === "returned" });
  }
}

function onAbort(state: RunState, { abort, facts, mayBeCached }: RunEvent & { type: "abort" }): Transition | null {
  // The cancellation is why a cleanup runs.
  if (abort.event === "cancel" && state.isCleanup) return null;
  if (advanceAttempt(phaseOf(state), abort.event, facts) === null) return null;
  const rest = [{ type: "reject", thrown: abort.reason }, { type: "stopTimers" }] as const;
  const keepsResults = abort.event === "cancel" && !isClosed(state);
  if (abort.event !== "suspend" || !mayBeCached || !isAtRest(state))
    return to({ ...state, abort, keepsResults }, { type: "stop" }, ...rest);
  return to({ ...state, stage: "caching", abort }, { type: "cache", suspension: abort.suspension }, ...rest);
}

function isAtRest({ stage, ending, abort, isHandingOver }: RunState): boolean {
  return stage === "running" && ending === null && abort === null && !isHandingOver;
}

/** The handler must not notice where it waits. So whatever would abort it from outside suspends it, which runs no `catch`. */
function advanceWaiting(state: RunState, event: RunEvent): Transition | null {
  const running = (needsSlot: boolean): Transition =>
    followedBy(event, to({ ...state, stage: "running" }, { type: "endWait", needsSlot }));
  switch (event.type) {
    case "waitEnded":
      return event.mayContinue ? running(true) : to(state, { type: "suspend", isDue: true });
    case "use":
    case "return":
    case "throw":
      return running(true);
    case "evict":
      return to(state, { type: "suspend", isDue: false });
    case "abort": {
      const isOwn = ["suspend", "abort", "postpone"].includes(event.abort.event);
      return isOwn ? running(false) : to(state, { type: "suspend", isDue: false }, { type: "evict" });
    }
    case "close":
    case "stopped":
    case "discard":
      return running(false);
    case "start":
    case "wait":
    case "replayed":
    case "outOfTime":
    case "idle":
    case "stepsFinished":
    case "stepsClosed":
      return null;
  }
}

/** A cached run has no claim, so it ends as soon as anything happens to it, as it would have at its suspension. */
function advanceCached(state: RunState, event: RunEvent): Transition | null {
  switch (event.type) {
    case "close":
      return state.stage === "caching" ? to(state, { type: "flushSteps" }) : null;
    case "stepsClosed":
      return state.stage === "caching" ? to({ ...state, stage: "cached" }) : null;
    case "start":
      // A cleanup needs a replay.
      if (state.stage !== "cached" || event.isCleanup) return uncached(state, event, true);
      return to({ ...NEW_RUN, stage: "running" }, { type: "continueHandler" });
    case "use":
    case "return":
    case "throw":
      return uncached(state, event, false);
    case "evict":
    case "abort":
    case "discard":
      return uncached(state, event, true);
    case "wait":
    case "waitEnded":
    case "replayed":
    case "outOfTime":
    case "idle":
    case "stepsFinished":
    case "stopped":
      return null;
  }
}

/** Ends a cached run, and then applies the event. */
function uncached(cached: RunState, event: RunEvent, isEvicted: boolean): Transition {
  const { state, commands } = closed({ ...cached, stage: cached.stage === "caching" ? "closing" : "ended" }, false);
  return followedBy(event, to(state, { type: "uncache", isEvicted }, ...commands));
}

function followedBy(event: RunEvent, { state, commands }: Transition): Transition {
  const next = advance(state, event);
  return to(next?.state ?? state, ...commands, ...(next?.commands ?? []));
}

/** The steps close before the signal is aborted, whose listeners must not start one. */
function closed(state: RunState, commits: boolean): Transition {
  const close = { type: "closeSteps", commits } as const;
  return state.abort === null
    ? to(state, close)
    : to(state, close, { type: "abortSignal", reason: state.abort.reason });
}

function to(state: RunState, ...commands: readonly Command[]): Transition {
  return { state, commands };
}
