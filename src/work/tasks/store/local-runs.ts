/** The tasks that this client has started eagerly. Their outcomes come from its own worker, without a read or a watch. */
import type { Clock } from "../../../environment.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import type { Claim } from "../../queue/store/claim.ts";
import type { FinishedRecord } from "../format/task/record.ts";

/** After this time the waiters use the store, because a worker may lose a claim without noticing. */
const MAX_LOCAL_MS = 250;

interface LocalRun {
  readonly ended: Promise<FinishedRecord | null>;
  /** Set by the worker once it is committed. */
  record: FinishedRecord | null;
}

export class LocalRuns {
  readonly #clock: Clock;
  readonly #runs = new PendingMap<LocalRun, string>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(id: string, claim: Claim): void {
    const { promise: ended, resolve } = Promise.withResolvers<FinishedRecord | null>();
    const run: LocalRun = { ended, record: null };
    const end = (): void => {
      timer.cancel();
      if (this.#runs.get(id) === run) this.#runs.delete(id);
      // Lets the worker set the record, update its counts and call its listeners first.
      this.#clock.soon(() => resolve(run.record));
    };
    const timer = this.#clock.after(MAX_LOCAL_MS, end);
    this.#runs.set(id, run);
    claim.onEnd(end);
  }

  /** Returns a promise if the task runs here. It resolves with null if the outcome must be read from the store. */
  outcomeOf(id: string): Promise<FinishedRecord | null> | undefined {
    return this.#runs.get(id)?.ended;
  }

  /**
   * Call it before the final record is sent. Later waiters use the store, because the task may be retried or replaced
   * before the response arrives.
   */
  beginFinish(id: string): Pick<LocalRun, "record"> | undefined {
    const run = this.#runs.get(id);
    if (run !== undefined) this.#runs.delete(id);
    return run;
  }
}
