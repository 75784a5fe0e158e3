/** Records the transaction events that clients observe, in the run's total order. */

import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { EventTime } from "../history.ts";
import type { AccountRead, AccountWrite, Transfer } from "./history.ts";
import { SagaRecorder } from "./saga-history.ts";

/** A transfer whose reads and writes are still being recorded. */
export interface OpenTransfer extends Transfer {
  readonly reads: AccountRead[];
  readonly writes: AccountWrite[];
}

export class TransactionRecorder {
  readonly transfers: OpenTransfer[] = [];
  readonly sagas: SagaRecorder;
  readonly #timestamp: () => EventTime;

  constructor(timestamp: () => EventTime) {
    this.#timestamp = timestamp;
    this.sagas = new SagaRecorder(timestamp);
  }

  begin(incarnation: ClientIncarnation, name: string): OpenTransfer {
    const transfer: OpenTransfer = {
      name,
      program: incarnation.name,
      reads: [],
      writes: [],
      began: this.#timestamp(),
      ended: null,
      reported: "nothing",
    };
    this.transfers.push(transfer);
    return transfer;
  }

  reported(transfer: Transfer, outcome: Transfer["reported"]): void {
    transfer.reported = outcome;
    transfer.ended = this.#timestamp();
  }
}
