/** What a batch handler of tasks receives. */

import { SnoozeError } from "../../../client/context/snooze.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { asContext } from "../../../shared/arguments/context.ts";
import type { BatchResults } from "../../handlers/batches/results.ts";
import { TASK_INFO, type TaskInfo } from "../format/task/task-info.ts";
import { REPEATED_WORK } from "../store/repeated-work.ts";
import type { TaskContext, TaskGuard } from "../store/task-context.ts";
import type { Attempt, OutcomeSink } from "./attempt/attempt.ts";
import { attemptOf, setAttempt } from "./attempt/handler-context.ts";

/**
 * A task that `workBatch` passes to its handler. It has no durable steps. The first call of `complete`, `fail` or `snooze`
 * ends its attempt at once.
 */
export interface TaskInBatch<In = unknown, Out = unknown, State = unknown> extends TaskContext<State> {
  readonly input: In;
  /** Completes the task with its effects so far. */
  complete(this: void, ...result: undefined extends Out ? [result?: Out] : [result: Out]): void;
  /** Retries the task after the backoff, or fails it after its last attempt or a `NonRetryableError`. */
  fail(this: void, error: unknown): void;
  /** Runs the task again after `delayMs`, without using an attempt. */
  snooze(this: void, delayMs: number): void;
}

/** The second argument of a batch handler. */
export interface BatchContext {
  /** Aborted once the signals of all tasks are, as after a timeout. A cancellation of one task does not abort it. */
  readonly signal: AbortSignal;
  /** Resets the heartbeat timeout of all tasks. */
  heartbeat(this: void): void;
}

/** Runs several tasks at once. If it returns nothing, those that it has not settled are done with the result `null`. */
export type TaskBatchHandler<In, Out, State = unknown> = (
  tasks: readonly TaskInBatch<In, Out, State>[],
  batch: BatchContext,
) => Promise<BatchResults<Out> | void> | BatchResults<Out> | void;

function sinkOf(item: BatchItem): OutcomeSink {
  return sourceOf(item).batchSink as OutcomeSink;
}

function sourceOf(item: BatchItem): Attempt<unknown> {
  return attemptOf(item) as Attempt<unknown>;
}

export class BatchItem implements TaskInBatch {
  static {
    asContext(this.prototype);
    Object.defineProperty(this.prototype, REPEATED_WORK, {
      get(this: BatchItem) {
        return sourceOf(this).repeatedWork;
      },
    });
    Object.defineProperty(this.prototype, TASK_INFO, {
      get(this: BatchItem) {
        return sourceOf(this).info();
      },
    });
  }

  readonly id: string;
  readonly input: unknown;
  readonly attempt: number;

  constructor(input: unknown, context: Attempt<unknown>, sink: OutcomeSink) {
    this.id = context.id;
    this.input = input;
    this.attempt = context.attempt;
    setAttempt(this, context);
    context.batchSink = sink;
  }

  get complete(): TaskInBatch["complete"] {
    return (value) => sinkOf(this).settle({ type: "result", value });
  }
  get fail(): TaskInBatch["fail"] {
    return (value) => sinkOf(this).settle({ type: "error", value });
  }
  get snooze(): TaskInBatch["snooze"] {
    return (delayMs) => sinkOf(this).settle({ type: "error", value: new SnoozeError(delayMs) });
  }

  get fence(): bigint {
    return sourceOf(this).fence;
  }
  get signal(): AbortSignal {
    return sourceOf(this).signal;
  }
  get state(): unknown {
    return sourceOf(this).state;
  }
  get info(): () => TaskInfo {
    return sourceOf(this).info;
  }
  get dependencies(): TaskContext["dependencies"] {
    return sourceOf(this).dependencies;
  }
  get checkpoint(): TaskContext["checkpoint"] {
    return sourceOf(this).checkpoint;
  }
  get progress(): TaskContext["progress"] {
    return sourceOf(this).progress;
  }
  get heartbeat(): TaskContext["heartbeat"] {
    return sourceOf(this).heartbeat;
  }
  get effect(): TaskContext["effect"] {
    return (key, value) => {
      if (sinkOf(this).isSettled)
        throw invalidArgument(`task.effect: the task ${this.id} is already settled; add its effects before complete()`);
      sourceOf(this).effect(key, value);
    };
  }
  get log(): TaskContext["log"] {
    return sourceOf(this).log;
  }

  /** The claim outlives a batch that is split, so it cannot fence the handler that has thrown. */
  get guard(): TaskGuard {
    const current = (): TaskGuard => {
      const { reason, guard } = sourceOf(this);
      if (reason?.code === "FENCED") throw reason;
      return guard;
    };
    return {
      put: async (key, value) => await current().put(key, value),
      delete: async (key) => await current().delete(key),
    };
  }
}
