/** Collects concurrent lease renewals, so that they share one request to the leader and one confirmation of leadership. */
import type { Clock, Scheduled } from "../../environment.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";

/** Maximum number of renewals per batch, which keeps a batch within the size limit of a peer request. */
const MAX_BATCH = 1_000;
/**
 * Maximum time that a batch waits for the previous one, so that a distant or unreachable leader does not serialize the
 * batches.
 */
const MAX_WAIT_MS = 2;

/**
 * Renews a batch of leases and returns their TTLs in order. If one renewal takes longer than the others, its element is
 * a promise of the TTL.
 */
type RenewBatch = (ids: readonly LeaseId[]) => Promise<readonly (number | Promise<number>)[]>;

interface Renewal {
  readonly id: LeaseId;
  readonly resolve: (ttl: number | Promise<number>) => void;
  readonly reject: (error: unknown) => void;
}

export class RenewalBatcher {
  readonly #clock: Clock;
  readonly #renewBatch: RenewBatch;
  readonly #waiting: Renewal[] = [];
  #inFlight = 0;
  #timer: Scheduled | null = null;

  constructor(clock: Clock, renewBatch: RenewBatch) {
    this.#clock = clock;
    this.#renewBatch = renewBatch;
  }

  renew(id: LeaseId): Promise<number> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ id, resolve, reject }) > 1) return;
      if (this.#inFlight === 0) this.#clock.soon(this.#flush);
      else this.#timer = this.#clock.after(MAX_WAIT_MS, this.#flush);
    });
  }

  readonly #flush = (): void => {
    this.#timer?.cancel();
    this.#timer = null;
    while (this.#waiting.length > 0) void this.#send(this.#waiting.splice(0, MAX_BATCH));
  };

  async #send(batch: readonly Renewal[]): Promise<void> {
    this.#inFlight += 1;
    try {
      const ttls = await this.#renewBatch(batch.map(({ id }) => id));
      for (const [at, ttl] of ttls.entries()) batch[at]?.resolve(ttl);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    this.#inFlight -= 1;
    if (this.#inFlight === 0 && this.#waiting.length > 0) this.#clock.soon(this.#flush);
  }
}
