/**
 * Admission control for a sender of batches. A slow response lets more writes accumulate, which under overload makes the
 * next response slower still, until every write times out. The pacer applies an `AdaptiveLimit` to the bytes of each
 * request, and a `LoadShedder` to the writes that it leaves out.
 */
import { AdaptiveLimit } from "./adaptive-limit.ts";
import { budgetAt, LoadShedder, type QueuedCall } from "./load-shedder.ts";
import { BATCHES } from "./saturation-limit.ts";

const UNIT_BYTES = 1024;

/** A call that writes. If it has several records, they are shed together or not at all. */
export interface TimedPublish extends QueuedCall {
  state: "queued" | "started" | "shed";
}

export interface PacedRequest {
  readonly sentAt: number;
  load: number;
  /** The load of the earlier requests that were still in flight. */
  readonly loadAhead: number;
  /** The calls with the earliest and the latest deadline. */
  earliest?: QueuedCall;
  latest?: QueuedCall;
}

export class Pacer {
  readonly #limit = new AdaptiveLimit(BATCHES);
  readonly #shedder = new LoadShedder();
  #request: PacedRequest = { sentAt: 0, load: 0, loadAhead: 0 };
  readonly #slots: number;
  #newest: QueuedCall | undefined;
  /** Whether the current request has left out a record. */
  #isBehind = false;

  /** @param slots the number of requests that can be in flight, which share the limit equally */
  constructor(slots = 1) {
    this.#slots = slots;
  }

  /** Starts a request. `newest` is the latest call that waits. */
  begin(now: number, newest: QueuedCall | undefined, bytesInFlight = 0): PacedRequest {
    if (!this.#isBehind) this.#shedder.queueEmptied();
    this.#isBehind = false;
    this.#newest = newest;
    this.#request = { sentAt: now, load: 0, loadAhead: bytesInFlight / UNIT_BYTES };
    return this.#request;
  }

  /** Decides whether the next record goes into the current request. */
  admit(call: TimedPublish, bytes: number): "send" | "wait" | "shed" {
    const [limit, request] = [this.#limit, this.#request];
    const { sentAt: now, load, loadAhead, earliest, latest } = request;
    if (!limit.isOpen) limit.arrived(budgetAt(call, now), now);
    const fits = limit.admits(Math.max(this.#slots * load, loadAhead + load), now) || load === 0;
    // Records wait for the previous request even without overload, so only a longer wait is a backlog.
    const maySkip = call.state === "queued" && !limit.isOpen && now - call.queuedAt > limit.latencyMs;
    if (maySkip && this.#shedder.sheds(call, this.#newest ?? call, limit.latencyMs, now)) {
      call.state = "shed";
      limit.shed(now);
    }
    if (call.state === "shed" || !fits) {
      this.#isBehind = true;
      return call.state === "shed" ? "shed" : "wait";
    }
    call.state = "started";
    request.load += bytes / UNIT_BYTES;
    if (earliest === undefined || deadlineOf(call) < deadlineOf(earliest)) request.earliest = call;
    if (latest === undefined || deadlineOf(call) > deadlineOf(latest)) request.latest = call;
    return "send";
  }

  responded(now: number, { sentAt, load, loadAhead, earliest, latest }: PacedRequest = this.#request): void {
    if (earliest === undefined || latest === undefined) return;
    const flight = { sentAt, load: loadAhead + load, ...budgetAt(earliest, sentAt) };
    this.#limit.responded(flight, now, now > deadlineOf(latest));
  }
}

function deadlineOf({ queuedAt, budgetMs }: QueuedCall): number {
  return queuedAt + budgetMs;
}
