/**
 * Takes starts that did no work out of the rate window that counted them. A refund never reaches a later window, and is not
 * repeated after an error, so a window may count too much but never too little.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { readNamed } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { countOf, type Rate, RateWindows } from "./rate-window.ts";

const TIMEOUT_MS = 10_000;

/** Where a start was counted. */
export interface CountedStart {
  readonly windowKey: ByteString;
  /** The create revision of the window, or a later revision at which it was still open. */
  readonly openedAt: number;
  readonly rate: Rate;
}

interface Batch {
  /** Null once the batch is being committed. */
  starts: CountedStart[] | null;
  done?: Promise<void>;
}

export class RateRefunds {
  readonly #typeContext: TaskTypeContext;
  readonly #windows: RateWindows;
  /** The latest batch of each window key. Concurrent refunds share a transaction, so they do not contend for the counter. */
  readonly #batches = new Map<ByteString, Batch>();

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
    this.#windows = new RateWindows(typeContext.store);
  }

  /** Call it at most once for each start. Never rejects. */
  async refund(start: CountedStart): Promise<void> {
    const latest = this.#batches.get(start.windowKey);
    if (latest?.starts) {
      latest.starts.push(start);
      return await latest.done;
    }
    const starts = [start];
    const batch: Batch = { starts };
    this.#batches.set(start.windowKey, batch);
    batch.done = Promise.resolve(latest?.done).then(() => {
      batch.starts = null;
      return this.#commit(start, starts);
    });
    await batch.done;
    if (this.#batches.get(start.windowKey) === batch) this.#batches.delete(start.windowKey);
  }

  async #commit({ windowKey: key, rate }: CountedStart, starts: readonly CountedStart[]): Promise<void> {
    const { store, type } = this.#typeContext;
    using ctx = new OperationContext(store.clock, { timeoutMs: TIMEOUT_MS });
    try {
      for (;;) {
        const [kv] = (await readNamed(store, { counter: getOp(key) }, ctx)).counter.kvs;
        const inWindow = starts.filter(({ openedAt }) => kv !== undefined && kv.createRevision <= openedAt);
        const change = -Math.min(inWindow.length, countOf({ kv }));
        if (change === 0) return;
        if (await this.#windows.commit({ rate, window: { key, kv }, change }, [], ctx)) return;
      }
    } catch (error) {
      warnIfLasting(store.clock, `task ${JSON.stringify(type)}`, "refund a start to its rate limit", error);
    }
  }
}
