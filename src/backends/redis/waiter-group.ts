/**
 * Keeps a client's traffic independent of its number of waiters. Of the waiters for one resource, only the first checks
 * the server for expired holders, or polls. The others cannot be granted before it, so they sleep until they are
 * notified or become first, and one request renews them all.
 */
import type { Scheduled } from "../../environment.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { RedisConnection } from "./connection/connection.ts";
import type { Channel } from "./notifications.ts";
import { MAX_IDS, RENEW_WAITERS } from "./scripts/queue.ts";

/** An entry of the server's queue. */
export interface Waiter {
  readonly id: string;
  /** Orders the queue. */
  readonly fence: bigint;
  /** Called when the server has extended the waiter's deadline, in response to a request sent at `sentAt`. */
  renewed(sentAt: number): void;
}

/** The waiters of one client that have the same queue and TTL. */
export class WaiterGroup {
  readonly #connection: RedisConnection;
  readonly #wakeUps: Channel;
  readonly #key: string;
  readonly #ttlMs: number;
  readonly #onEmpty: () => void;
  /** In queue order. */
  readonly #waiters: Waiter[] = [];
  #timer: Scheduled | null = null;

  constructor(connection: RedisConnection, wakeUps: Channel, key: string, ttlMs: number, onEmpty: () => void) {
    this.#connection = connection;
    this.#wakeUps = wakeUps;
    this.#key = key;
    this.#ttlMs = ttlMs;
    this.#onEmpty = onEmpty;
  }

  get first(): Waiter | undefined {
    return this.#waiters[0];
  }

  add(waiter: Waiter): void {
    this.#waiters.splice(this.#waiters.findLastIndex(({ fence }) => fence < waiter.fence) + 1, 0, waiter);
    this.#schedule();
  }

  remove(waiter: Waiter): void {
    const position = this.#waiters.indexOf(waiter);
    this.#waiters.splice(position, 1);
    if (this.first === undefined) {
      this.#timer?.cancel();
      this.#onEmpty();
    } else if (position === 0) {
      const next = this.#wakeUps.listeners.get(this.first.id);
      // Without pub/sub, the next waiter may have been granted permits at the same time.
      if (this.#wakeUps.subscribe()) next?.interrupt();
      else if (next?.notified === false) next.notify("");
    }
  }

  #schedule(): void {
    if (this.#timer !== null || this.#waiters.length < 2) return;
    this.#timer = nodeClock.after(this.#ttlMs / 3, () => {
      this.#timer = null;
      for (let start = 1; start < this.#waiters.length; start += MAX_IDS) {
        void this.#renew(this.#waiters.slice(start, start + MAX_IDS));
      }
      this.#schedule();
    });
  }

  /** Wakes the waiters that could not be renewed. Each then sends its own request, and handles that request's error. */
  async #renew(waiters: readonly Waiter[]): Promise<void> {
    const sentAt = nodeClock.now();
    const ids = waiters.map(({ id }) => id);
    const reply = await this.#connection
      .run(RENEW_WAITERS, [this.#key], [String(this.#ttlMs), ...ids])
      .catch(() => ids);
    const absent = new Set(reply as readonly string[]);
    for (const waiter of waiters) {
      if (absent.has(waiter.id)) this.#wakeUps.listeners.get(waiter.id)?.notify("");
      else waiter.renewed(sentAt);
    }
  }
}
