/** The saga events that clients observed. The effects of the steps are in the reference history, under `SERVED`. */

import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { EventTime } from "../history.ts";
import type { WriteOutcome } from "../recipes/history.ts";

export const SAGA_TYPE = "order";
/** The prefix of the keys that record an executed service call: `served/<saga>/<step>/<run or compensate>`. */
export const SERVED = "served/";

export type SagaStep = "hold" | "pay" | "pack" | "send" | "tell";
/** The saga's stages in execution order. The last one comes after the pivot. */
export const STAGES: readonly (readonly SagaStep[])[] = [["hold"], ["pay", "pack"], ["send"], ["tell"]];

/** A saga that a client started. */
export interface StartedSaga {
  readonly id: string;
  readonly program: string;
  outcome: WriteOutcome;
  /** True if `cancel()` reported that the saga will be compensated. */
  cancelled: boolean;
  reported: "nothing" | "done" | "compensated";
}

/** A call of a step or its compensation. */
export interface SagaCall {
  readonly id: string;
  readonly step: SagaStep;
  readonly kind: "run" | "compensate";
  readonly program: string;
  readonly at: EventTime;
}

export interface SagaHistory {
  readonly started: readonly StartedSaga[];
  readonly calls: readonly SagaCall[];
}

export class SagaRecorder implements SagaHistory {
  readonly started: StartedSaga[] = [];
  readonly calls: SagaCall[] = [];
  readonly #timestamp: () => EventTime;

  constructor(timestamp: () => EventTime) {
    this.#timestamp = timestamp;
  }

  start({ name: program }: ClientIncarnation, id: string): StartedSaga {
    const started: StartedSaga = { id, program, outcome: "in flight", cancelled: false, reported: "nothing" };
    this.started.push(started);
    return started;
  }

  called({ name: program }: ClientIncarnation, call: Pick<SagaCall, "id" | "step" | "kind">): void {
    this.calls.push({ ...call, program, at: this.#timestamp() });
  }
}
