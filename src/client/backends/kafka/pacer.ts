/**
 * Overload control for the records that one producer sends to one broker. A slow response lets more records accumulate,
 * which makes the next response slower still, until every publish times out. The pacer limits the bytes with a deadline
 * in each request, and sheds publishes that would be late. Records without a deadline are neither counted nor shed.
 */
import { AdaptiveLimit } from "../../connection/overload/adaptive-limit.ts";
import { LoadShedder, type QueuedCall } from "../../connection/overload/load-shedder.ts";

const UNIT_BYTES = 1024;

/** A publish with a deadline. Its records are shed together or not at all. */
export interface TimedPublish extends QueuedCall {
  state: "queued" | "started" | "shed";
}

export class Pacer {
  readonly #limit = new AdaptiveLimit(1);
  readonly #shedder = new LoadShedder();
  #request = { sentAt: 0, load: 0, budgetMs: Infinity };
  #newest: QueuedCall | undefined;
  /** Whether the current request has left out a record. */
  #isBehind = false;

  /** Starts a request. `newest` is the producer's latest publish with a deadline. */
  begin(now: number, newest: QueuedCall | undefined): void {
    if (!this.#isBehind) this.#shedder.queueEmptied();
    this.#isBehind = false;
    this.#newest = newest;
    this.#request = { sentAt: now, load: 0, budgetMs: Infinity };
  }

  /** Decides whether the next record of a partition goes into the request. */
  admit(publish: TimedPublish, bytes: number): "send" | "wait" | "shed" {
    const request = this.#request;
    const limit = this.#limit.at(request.sentAt);
    const maySkip = publish.state === "queued" && limit !== Infinity;
    // Records wait for the previous request even without overload, so only a longer wait is a backlog.
    const hasWaited = request.sentAt - publish.queuedAt > Math.min(this.#limit.latencyMs, publish.budgetMs / 2);
    if (
      maySkip &&
      hasWaited &&
      this.#shedder.sheds(publish, this.#newest ?? publish, this.#limit.latencyMs, request.sentAt)
    )
      publish.state = "shed";
    if (publish.state === "shed" || request.load >= limit) {
      this.#isBehind = true;
      return publish.state === "shed" ? "shed" : "wait";
    }
    publish.state = "started";
    request.load += bytes / UNIT_BYTES;
    request.budgetMs = Math.min(request.budgetMs, publish.budgetMs);
    return "send";
  }

  responded(now: number): void {
    const request = this.#request;
    if (request.load === 0) return;
    // A publish waits for one request and then for its own, so each may use half of its time.
    const flight = { ...request, budgetMs: request.budgetMs / 2 };
    this.#limit.responded(flight, now);
    if (now - flight.sentAt > flight.budgetMs) this.#limit.timedOut(flight, now);
  }
}
