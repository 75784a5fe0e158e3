/**
 * Returns the queued tasks of paused keys to their backlogs, in bulk. A type without limits admits every task at once, so
 * its workers would otherwise claim and return a paused key's whole backlog before they reach another key's task.
 *
 * One worker searches the queue when a pause begins. Another does only if it keeps claiming paused tasks. The pause
 * itself does not depend on this: `start-limiter.ts` enforces it.
 */

import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { comparison, prefixRange } from "../../../client/kv/requests.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { DELAYS } from "../../queue/fleet/delays.ts";
import type { FleetView } from "../../queue/fleet/fleet-view.ts";
import { decodeLenient } from "../../queue/store/envelope.ts";
import { type ConditionalWrite, commitAll } from "../../storage/bulk.ts";
import { messageIdOf } from "../../storage/layout.ts";
import { scanRange } from "../admin/listing/record-scan.ts";
import { taskAt } from "../format/stage.ts";
import { decodeRecord, isRecordOf, TASK_HEADER } from "../format/task/format.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import type { OpenRecord } from "../format/task/record.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { Service } from "../store/service.ts";
import { changeOf } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { OverrideView } from "./override-view.ts";

/** Each task may add a backlog marker, and etcd allows 128 operations in a transaction. */
const PAGE_SIZE = 56;
/** Lets a starting worker learn its rank, and pauses that are set together share a search. */
const START_DELAY_MS = 100;
/** After a search, the worker rests for this multiple of the time that it spent on pages without a paused task. */
const REST_FACTOR = 10;

export class PausedKeys implements Service {
  readonly #typeContext: TaskTypeContext;
  readonly #overrides: OverrideView;
  readonly #fleet: FleetView;
  readonly #loop: CheckLoop;
  #returned = 0;
  #hasNewPause = false;

  constructor(typeContext: TaskTypeContext, overrides: OverrideView, fleet: FleetView) {
    this.#typeContext = typeContext;
    this.#overrides = overrides;
    this.#fleet = fleet;
    this.#loop = new CheckLoop(typeContext, "set the tasks of paused keys aside", (_, ctx) => this.#search(ctx));
    overrides.onPause = (): void => {
      this.#hasNewPause = true;
      this.#returned = 0;
      this.#loop.notify("");
    };
    overrides.onPausedTask = (): void => {
      if (++this.#returned % DELAYS.searchPaused(0) === 0) this.#loop.notify("");
    };
  }

  close(): void {
    this.#loop.close();
  }

  async #search(ctx: OperationContext): Promise<boolean> {
    const { store, keys } = this.#typeContext;
    await ctx.sleep(START_DELAY_MS, { background: true });
    const isFirst = this.#hasNewPause && this.#fleet.rankFor("paused") === 0;
    const isNeeded = isFirst || this.#returned >= this.#fleet.delayFor("searchPaused", "paused");
    this.#hasNewPause = false;
    if (!isNeeded) return false;
    const pages = scanRange(store, prefixRange(keys.readyMessages), { maxPage: PAGE_SIZE }, () => ctx.callOptions());
    let [wastedMs, pageAt] = [0, store.clock.now()];
    try {
      for await (const { kvs } of pages) {
        if (!this.#overrides.hasPause) break;
        if ((await commitAll(store, await this.#writesFor(kvs, ctx), ctx)) === 0)
          wastedMs += store.clock.now() - pageAt;
        pageAt = store.clock.now();
      }
    } catch (error) {
      this.#hasNewPause = true;
      throw error;
    }
    this.#returned = 0;
    await ctx.sleep(Math.ceil(REST_FACTOR * wastedMs), { background: true });
    return false;
  }

  async #writesFor(messages: readonly KeyValue[], ctx: OperationContext): Promise<ConditionalWrite[]> {
    const { store, keys } = this.#typeContext;
    const keyed = messages.flatMap((message) => {
      const id = decodeLenient(message.key, message.value, 0).envelope.h?.[TASK_HEADER];
      return id ? [{ id, message }] : [];
    });
    if (keyed.length === 0) return [];
    const recordKeys = keyed.map(({ id }) => keys.record(id));
    const records = await readKeys(store, recordKeys, ctx);
    return keyed.flatMap(({ id, message }) => {
      const record = recordOf(message, records.get(keys.record(id)));
      if (record?.key === undefined || this.#overrides.limitsOf(record.key).pausedUntil === undefined) return [];
      const task = taskAt(id, "queue", record, { message });
      const change = changeOf(this.#typeContext, task, { type: "preempt", isPaused: true });
      if (change === null) return [];
      const { compare, success, wakeKeys } = change;
      const isPaused = comparison(`${keys.override(encodeLimitKey(record.key))}pausedUntil`, { modRevision: 0 }, ">");
      return [{ request: { compare: [...compare, isPaused], success, failure: [] }, wakeKeys }];
    });
  }
}

/** A task whose record cannot be read is left to the worker that claims it. */
function recordOf(message: KeyValue, kv: KeyValue | undefined): OpenRecord | undefined {
  if (kv === undefined || !isRecordOf(kv.value, messageIdOf(message.key))) return undefined;
  try {
    return decodeRecord(kv.key, kv.value) as OpenRecord;
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return undefined;
  }
}
