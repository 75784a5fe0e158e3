/** Deletes the records of finished transactions, batching the deletions for each participant. */

import type { Clock, Scheduled } from "../../environment.ts";
import type { Participant, TransactionName } from "../participant.ts";
import { CALL_TIMEOUT_MS, callWithTimeout } from "./calls.ts";
import { recordsOf } from "./records.ts";

const DELAY_MS = 100;
const MAX_BATCH = 100;

interface Batch {
  readonly names: TransactionName[];
  readonly done: PromiseWithResolvers<void>;
  readonly timer: Scheduled;
}

export class Deletions {
  readonly #clock: Clock;
  readonly #batches = new Map<Participant<object>, Batch>();
  #draining = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  delete(participant: Participant<object>, name: TransactionName): Promise<void> {
    const batch: Batch = this.#batches.get(participant) ?? {
      names: [],
      done: Promise.withResolvers(),
      timer: this.#clock.after(DELAY_MS, () => this.#flush(participant, batch)),
    };
    this.#batches.set(participant, batch);
    batch.names.push(name);
    if (this.#draining || batch.names.length === MAX_BATCH) this.#flush(participant, batch);
    return batch.done.promise;
  }

  /** Sends the waiting deletions now, and later ones without delay. */
  drain(): void {
    this.#draining = true;
    for (const [participant, batch] of this.#batches) this.#flush(participant, batch);
  }

  #flush(participant: Participant<object>, { names, done, timer }: Batch): void {
    timer.cancel();
    this.#batches.delete(participant);
    done.resolve(
      callWithTimeout(this.#clock, participant.name, CALL_TIMEOUT_MS, (call) =>
        recordsOf(participant).delete(names, call),
      ),
    );
  }
}
