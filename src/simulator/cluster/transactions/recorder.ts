/** Writes down what programs see of transactions, in the sequence of all that happens. */

import type { ProgramLife } from "../client-processes/client-process.ts";
import type { Moment } from "../history.ts";
import type { AccountRead, AccountWrite, Transfer } from "./history.ts";
import { SagaRecorder } from "./saga-history.ts";

/** One that is under way. */
export interface OpenTransfer extends Transfer {
  readonly reads: AccountRead[];
  readonly writes: AccountWrite[];
}

export class TransactionRecorder {
  readonly transfers: OpenTransfer[] = [];
  readonly sagas: SagaRecorder;
  readonly #moment: () => Moment;

  constructor(moment: () => Moment) {
    this.#moment = moment;
    this.sagas = new SagaRecorder(moment);
  }

  begin(life: ProgramLife, name: string): OpenTransfer {
    const transfer: OpenTransfer = {
      name,
      program: life.name,
      reads: [],
      writes: [],
      began: this.#moment(),
      ended: null,
      told: "nothing",
    };
    this.transfers.push(transfer);
    return transfer;
  }

  told(transfer: Transfer, what: Transfer["told"]): void {
    transfer.told = what;
    transfer.ended = this.#moment();
  }
}
