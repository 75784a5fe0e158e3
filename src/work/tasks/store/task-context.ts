/** What every task handler receives. `../run/workflow-context.ts` adds the durable steps. */
import type { Encoded } from "../../../client/kv/codec.ts";
import type { TaskInfo } from "../format/task/task-info.ts";
import type { TaskOutcome } from "./dependencies.ts";

/** Fenced writes of text or bytes, which succeed only while this worker holds the task. */
export interface TaskGuard {
  /**
   * Writes a key.
   * @throws QuorateError `FENCED` if the worker no longer holds the task; nothing is written
   */
  put(key: string, value: Encoded): Promise<void>;
  /**
   * Deletes a key.
   * @throws QuorateError `FENCED` if the worker no longer holds the task
   */
  delete(key: string): Promise<void>;
}

/**
 * A context inherits these, so `{ ...task }` would lose them in silence. As accessors of a class, they are missing from the
 * copy's type too. Wrap a context with `Object.create(task)` or a `Proxy`.
 */
declare abstract class TaskAccessors<State> {
  /**
   * Aborted when the task is cancelled, times out, is suspended, handed back or lost. Pass it to the calls you make. If the
   * worker caches a suspended run, that is aborted when it is evicted, within a minute.
   */
  get signal(): AbortSignal;
  /**
   * The latest checkpoint of this or an earlier attempt, or null if there is none.
   * @throws QuorateError `RESULT_NOT_STORED` if an earlier attempt's checkpoint could not be stored
   */
  get state(): State | null;
}

/** The members that `RunningTask`, `TaskInBatch` and `IsolatedTask` share. */
export interface TaskContext<State = unknown> extends TaskAccessors<State> {
  readonly id: string;
  /** Attempt number, starting at 1. */
  readonly attempt: number;
  /** Fencing token, greater than that of every previous holder of the task. It can change during a wait. */
  readonly fence: bigint;
  /**
   * Returns the outcomes of the tasks listed in `after`, in the same order. A task that has since expired, was removed
   * or is being retried has the state `unknown`.
   */
  dependencies(this: void): Promise<readonly TaskOutcome[]>;
  /**
   * Saves state for the next attempt. State over 14 MiB is not stored: a later attempt cannot read `state`.
   * @throws QuorateError `FENCED`
   */
  checkpoint(this: void, state: State): Promise<void>;
  /**
   * Reports progress to `TaskHandle.progress`. On a terminal, `quorate task submit --wait` shows a fraction or
   * `{ done, total }` as a progress bar.
   * @throws QuorateError `FENCED`
   */
  progress(this: void, value: unknown): Promise<void>;
  /** Resets the heartbeat timeout, as `checkpoint` and `progress` also do. */
  heartbeat(this: void): void;
  readonly guard: TaskGuard;
  /**
   * Adds a write that commits atomically with the result, exactly once. It is discarded if the attempt fails. An effect
   * that a step's function adds is stored with the step. An invalid effect, or effects over 1.3 MB, fail the task
   * without a retry.
   * @throws QuorateError `INVALID_ARGUMENT` for a repeated key or more than 48 effects (etcd allows 128 operations per
   * transaction)
   */
  effect(this: void, key: string, value: Encoded): void;
  /**
   * Adds a line to the log that `TaskHandle.logs` and the dashboard show. The values are joined with spaces: objects as
   * JSON, and an error as its stack, with up to 12 causes and inner errors in all. The type's codec only encrypts them.
   * A replay adds no line, nor does a run that has ended. A task keeps its latest lines, up to 128 KiB.
   */
  log(this: void, ...values: unknown[]): void;
  /** Returns the task's key, priority, submission time and attempt limit, without a request. */
  info(this: void): TaskInfo;
}
