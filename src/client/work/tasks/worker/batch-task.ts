/** What a batch handler of tasks receives. */

import { allowAssignment } from "../../added-members.ts";
import type { BatchResults } from "../../batches/results.ts";
import type { TaskContext, TaskGuard } from "../steps/attempt-context.ts";
import type { WorkflowContext } from "../steps/workflow-context.ts";
import type { Attempt } from "./attempt.ts";
import { attemptOf, setAttempt } from "./handler-context.ts";

/** A task in a batch: its input and its context. It has no durable steps. */
export interface BatchTask<In = unknown, State = unknown> extends TaskContext<State> {
  readonly input: In;
  readonly log: WorkflowContext["log"];
}

/** The second argument of a batch handler. */
export interface BatchContext {
  /** Aborted once the signals of all tasks are, as after a timeout. A cancellation of one task does not abort it. */
  readonly signal: AbortSignal;
  /** Resets the heartbeat timeout of all tasks. */
  heartbeat(this: void): void;
}

/** Runs several tasks at once. If it returns nothing, all are done with the result `null`. */
export type BatchHandler<In, Out, State = unknown> = (
  tasks: readonly BatchTask<In, State>[],
  batch: BatchContext,
) => Promise<BatchResults<Out> | void> | BatchResults<Out> | void;

function sourceOf(item: BatchItem): Attempt<unknown> {
  return attemptOf(item) as Attempt<unknown>;
}

export class BatchItem implements BatchTask {
  static {
    allowAssignment(this.prototype, [
      "fence",
      "signal",
      "state",
      "dependencies",
      "checkpoint",
      "progress",
      "heartbeat",
      "effect",
      "log",
      "guard",
    ]);
  }

  readonly id: string;
  readonly input: unknown;
  readonly attempt: number;

  constructor(input: unknown, context: Attempt<unknown>) {
    this.id = context.id;
    this.input = input;
    this.attempt = context.attempt;
    setAttempt(this, context);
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
  get dependencies(): BatchTask["dependencies"] {
    return sourceOf(this).dependencies;
  }
  get checkpoint(): BatchTask["checkpoint"] {
    return sourceOf(this).checkpoint;
  }
  get progress(): BatchTask["progress"] {
    return sourceOf(this).progress;
  }
  get heartbeat(): BatchTask["heartbeat"] {
    return sourceOf(this).heartbeat;
  }
  get effect(): BatchTask["effect"] {
    return sourceOf(this).effect;
  }
  get log(): BatchTask["log"] {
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
