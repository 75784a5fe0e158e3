/**
 * Combines the renewals of a client's holders. A renewal is sent at once, but those that follow it closely wait and
 * share one request. So a client sends a bounded number of requests per TTL for its locks, and for each semaphore.
 */

import { type EndSignal, hasCode } from "../../client/context/operation-context.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { RedisConnection } from "./connection/connection.ts";
import { RENEW_LOCKS } from "./scripts/lock.ts";
import { MAX_IDS } from "./scripts/queue.ts";
import { RENEW_HOLDERS } from "./scripts/semaphore.ts";

/** A renewal waits for at most this fraction of its TTL, which is well before it is overdue. */
const BATCHES_PER_TTL = 24;

export interface Holder {
  readonly kind: "lock" | "permits";
  readonly key: string;
  readonly id: string;
  readonly ttlMs: number;
}

interface Request {
  readonly holder: Holder;
  readonly ctx: EndSignal;
  readonly resolve: (renewed: boolean) => void;
}

export class RenewalBatcher {
  readonly #connection: RedisConnection;
  readonly #collecting = new Map<string, Request[]>();
  /** False once the server has refused keys of different hash slots in one script. */
  #combinesLocks = true;

  constructor(connection: RedisConnection) {
    this.#connection = connection;
  }

  /** Returns true if a batch has renewed the holder. Otherwise the caller sends its own request. Never rejects. */
  async renew(holder: Holder, ctx: EndSignal): Promise<boolean> {
    if (holder.kind === "lock" && !this.#combinesLocks) return false;
    const group = holder.kind === "lock" ? `${holder.ttlMs}` : `${holder.ttlMs} ${holder.key}`;
    const requests = this.#collecting.get(group);
    if (requests !== undefined) return await new Promise((resolve) => requests.push({ holder, ctx, resolve }));
    this.#collect(group, holder.ttlMs);
    return false;
  }

  #collect(group: string, ttlMs: number): void {
    const requests: Request[] = [];
    this.#collecting.set(group, requests);
    nodeClock.after(ttlMs / BATCHES_PER_TTL, () => {
      if (requests.length === 0) this.#collecting.delete(group);
      else this.#collect(group, ttlMs);
      while (requests.length > 0) void this.#send(requests.splice(0, MAX_IDS));
    });
  }

  async #send(requests: readonly Request[]): Promise<void> {
    const newest = requests.at(-1);
    if (newest === undefined) return;
    const { kind, key, ttlMs } = newest.holder;
    const ids = requests.map(({ holder }) => holder.id);
    const [script, keys] =
      kind === "lock" ? [RENEW_LOCKS, requests.map(({ holder }) => holder.key)] : [RENEW_HOLDERS, [key]];
    const reply = await this.#connection
      .run(script, keys, [String(ttlMs), ...ids], { ctx: newest.ctx, ttlMs, overdue: false })
      .catch((error: unknown) => {
        if (kind === "lock" && hasCode(error, "UNIMPLEMENTED")) this.#combinesLocks = false;
        return ids;
      });
    const absent = new Set(reply as readonly string[]);
    for (const { holder, resolve } of requests) resolve(!absent.has(holder.id));
  }
}
