/**
 * The state of a run, which is one call of a task's handler. Only `advance.ts` changes it.
 *
 * A run usually lasts for one claim. A cached run outlives its claim, and the task's next claim may continue it.
 */
import type { QuorateError } from "../../../errors.ts";
import type { AbortEvent, Phase, ShutdownEvent } from "../../handlers/attempts/life-cycle.ts";
import type { Suspension } from "../format/task/record.ts";

export type Stage =
  /** The handler has not been called. */
  | "new"
  /** The handler's calls are replayed or started. */
  | "running"
  /** The handler only waits. The run keeps its claim for a short time, in case a wait ends, and lends its slot. */
  | "waiting"
  /** The handler of a cancelled task gets only stored results, until it has registered its cleanup steps again. */
  | "replaying"
  /** The cleanup steps run, and the handler's own calls reject. */
  | "cleaning"
  /** The handler has returned, and the steps that it has left behind may still start and finish. */
  | "finishing"
  /** Those steps have finished, apart from the losers of races, and the result is on its way to the worker. */
  | "returned"
  /** The attempt has failed. Running steps may finish, so that the next one neither overlaps nor repeats them. None starts. */
  | "failing"
  /** Like `cached`, while the last writes of the run are in flight. */
  | "caching"
  /** The task is suspended, but the handler has not been told. The run holds nothing in the store, and writes nothing. */
  | "cached"
  /** No step starts, or stores an outcome without `keepsResults`. Writes may be in flight, and log lines are still stored. */
  | "closing"
  /** Nothing else is stored any more. A handler that ignores its signal may still be running. */
  | "ended";

/** What has ended a run from outside its handler. `reason` is what the handler's signal is aborted with. */
export type Abort =
  | { readonly event: "suspend"; readonly reason: QuorateError; readonly suspension: Suspension }
  | Postponement
  | { readonly event: Exclude<AbortEvent, "suspend" | "postpone"> | ShutdownEvent; readonly reason: QuorateError };

/** This worker cannot run the task, which waits for `delayMs` without using an attempt. */
export interface Postponement {
  readonly event: "postpone";
  readonly reason: QuorateError;
  readonly delayMs: number;
}

export interface RunState {
  /**
   * What the run's steps may do.
   * Invariant: it only moves down the list in `Stage`, except that `waiting` and `cached` can return to `running`.
   */
  readonly stage: Stage;
  /**
   * Whether the task was cancelled before this run, which therefore exists only for its cleanup steps.
   * Invariant: it is fixed at the start. Only such a run is ever `replaying` or `cleaning`, and it is never `running` or `waiting`.
   */
  readonly isCleanup: boolean;
  /**
   * How the handler has ended, or null if it has not. `continued` is a call of `continueWith`.
   * Invariant: it is set once, possibly after an abort. It is null in a cleanup, whose outcome is that of its steps,
   * and in a waiting or cached run. It is `returned` or `continued` in the stages `finishing` and `returned`.
   */
  readonly ending: "returned" | "continued" | "thrown" | null;
  /**
   * The first abort, or null if there was none. `conclude` in `life-cycle.ts` decides between it and the ending.
   * Invariant: once the commands of its event are performed, the run is closed or cached. That of a cached run is a
   * suspension, and only the continuation of that run clears it.
   */
  readonly abort: Abort | null;
  /**
   * Whether a step has been left to the next worker, because a drain would probably interrupt it. The task is handed
   * over when its other steps have ended.
   * Invariant: it is never cleared, and such a run neither commits its handler's result, nor waits, nor is cached.
   */
  readonly isHandingOver: boolean;
  /**
   * Whether a cancellation has closed the run, so that a step whose function still returns stores its result for its
   * cleanup. The handler does not get it.
   * Invariant: it is set only together with an abort by `cancel`. It ends with the claim.
   */
  readonly keepsResults: boolean;
}

export const NEW_RUN: RunState = {
  stage: "new",
  isCleanup: false,
  ending: null,
  abort: null,
  isHandingOver: false,
  keepsResults: false,
};

/** Whether the handler, or its cleanup, is still making calls that start steps. */
export function isActive({ stage }: RunState): boolean {
  return stage === "running" || stage === "waiting" || stage === "cleaning";
}

/** Whether a step that has been called may begin an attempt. */
export function startsSteps(state: RunState): boolean {
  return isActive(state) || state.stage === "finishing" || state.stage === "returned";
}

export function isCached({ stage }: RunState): boolean {
  return stage === "caching" || stage === "cached";
}

/** Whether the run has ended for its steps. */
export function isClosed({ stage }: RunState): boolean {
  return stage === "closing" || stage === "ended";
}

/** Whether the worker has the run's outcome, so that the handler can no longer choose another. */
export function isDecided(state: RunState): boolean {
  return state.abort !== null || state.stage === "failing" || isClosed(state);
}

/** The run's phase in the life cycle that tasks share with messages. */
export function phaseOf({ abort, ending }: RunState): Phase {
  if (abort !== null) return "over";
  return ending === null ? "held" : "settling";
}
