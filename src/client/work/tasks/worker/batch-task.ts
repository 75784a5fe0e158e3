/** What a batch handler of tasks receives. */
import type { BatchResults } from "../../batches/results.ts";
import type { TaskContext, TaskGuard } from "../steps/attempt-context.ts";
import type { WorkflowContext } from "../steps/workflow-context.ts";
import type { Attempt } from "./attempt.ts";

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

export class BatchItem implements BatchTask {
  readonly id: string;
  readonly input: unknown;
  readonly attempt: number;
  readonly #context: Attempt<unknown>;

  constructor(input: unknown, context: Attempt<unknown>) {
    this.id = context.id;
    this.input = input;
    this.attempt = context.attempt;
    this.#context = context;
  }

  /** Returns the `Attempt` of a task in a batch, and any other value unchanged. */
  static unwrap(value: unknown): unknown {
    return value instanceof BatchItem ? value.#context : value;
  }

  get fence(): bigint {
    return this.#context.fence;
  }
  get signal(): AbortSignal {
    return this.#context.signal;
  }
  get state(): unknown {
    return this.#context.state;
  }
  get dependencies(): BatchTask["dependencies"] {
    return this.#context.dependencies;
  }
  get checkpoint(): BatchTask["checkpoint"] {
    return this.#context.checkpoint;
  }
  get progress(): BatchTask["progress"] {
    return this.#context.progress;
  }
  get heartbeat(): BatchTask["heartbeat"] {
    return this.#context.heartbeat;
  }
  get effect(): BatchTask["effect"] {
    return this.#context.effect;
  }
  get log(): BatchTask["log"] {
    return this.#context.log;
  }

  /** The claim outlives a batch that is split, so it cannot fence the handler that has thrown. */
  get guard(): TaskGuard {
    const current = (): TaskGuard => {
      const { reason, guard } = this.#context;
      if (reason?.code === "FENCED") throw reason;
      return guard;
    };
    return {
      put: async (key, value) => await current().put(key, value),
      delete: async (key) => await current().delete(key),
    };
  }
}
