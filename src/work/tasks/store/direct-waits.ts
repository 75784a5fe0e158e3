/**
 * The outcomes of the tasks that this client has just submitted, from routed notifications instead of a watch of all records.
 *
 * The event of a task's ending includes its open record, and so its message ID, which ends in this client's random suffix.
 * One subscription to that suffix therefore covers all of them. When in doubt, a waiter reads its record, or uses the watch.
 * If it reads too late, because the task has since been removed, replaced or retried, it finds the outcome in the store's history.
 */

import { clusterGeneration } from "../../../client/connection/cluster-change.ts";
import type { Store, Subscription } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { STAMP_LENGTH } from "../../../client/kv/ordered-ids.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue, WatchEvent } from "../../../shared/wire/kv.ts";
import { decodeRecord, isOpenValue, isRecordOf } from "../format/task/format.ts";
import type { TaskKeys } from "../format/task/keys.ts";
import type { FinishedRecord } from "../format/task/record.ts";
import { recordSighting } from "./outcome.ts";

/** A waiter reads its record this often, because a notification can be lost. */
const READ_MS = 1_000;
/** A waiter that needs more reads uses the watch. */
const MAX_READS = 5;
/** A client with more waiters is better served by the watch. */
const MAX_WAITS = 16;
/** Results come in bursts, so such a client keeps to the watch for this long. */
const CROWDED_MS = 1_000;
/** The subscription ends once it has not been used for this long, and at most twice as long. */
const UNUSED_MS = 10_000;

/** The record that has replaced the open one, or how to find the outcome. */
type Change = KeyValue | "read" | "watch";

export interface DirectWait extends Disposable {
  readonly key: ByteString;
  readonly messageId: ByteString;
  /** The cluster's generation before the submission. */
  readonly generation: number;
  /** The revision of the submission. A record that was created later belongs to another task with this ID. */
  submittedAt: number;
  /** Not `PromiseWithResolvers`, which a program that compiles for ES2022 lacks. */
  change: { readonly promise: Promise<Change>; readonly resolve: (change: Change) => void };
  state: "submitting" | "submitted" | "taken";
}

export class DirectWaits {
  readonly #store: Store;
  readonly #keys: TaskKeys;
  readonly #countWatching: () => number;
  readonly #waits = new Map<ByteString, DirectWait>();
  #subscription: Subscription | null = null;
  #messageIdSuffix: ByteString = "";
  #wasUsed = false;
  #crowdedUntil = Number.NEGATIVE_INFINITY;

  /** @param countWatching returns the number of tasks that are awaited with the watch */
  constructor(store: Store, keys: TaskKeys, countWatching: () => number) {
    this.#countWatching = countWatching;
    this.#store = store;
    this.#keys = keys;
  }

  /** Call it before a submission is sent, and afterwards pass the result to `onSubmitted`. */
  expect(id: string, messageId: ByteString): DirectWait | undefined {
    if (this.#store.databaseServer?.subscribe === undefined) return undefined;
    const now = this.#store.clock.now();
    if (this.#waits.size + this.#countWatching() >= MAX_WAITS) this.#crowdedUntil = now + CROWDED_MS;
    if (now < this.#crowdedUntil) return undefined;
    const key = this.#keys.record(id);
    if (this.#waits.has(key)) return undefined;
    const wait: DirectWait = {
      key,
      messageId,
      generation: clusterGeneration(this.#store),
      submittedAt: 0,
      change: Promise.withResolvers(),
      state: "submitting",
      [Symbol.dispose]: () => {
        if (this.#waits.get(key) === wait) this.#waits.delete(key);
      },
    };
    if (this.#subscription?.isActive() !== true || !messageId.endsWith(this.#messageIdSuffix))
      wait.change.resolve("watch");
    this.#waits.set(key, wait);
    return wait;
  }

  /** Only a caller that waits at once can do without a read, because the task may later be retried or replaced. */
  onSubmitted(wait: DirectWait, isNew: boolean): void {
    if (!isNew) return wait[Symbol.dispose]();
    wait.state = "submitted";
    this.#store.clock.soon(() => wait.state === "taken" || wait[Symbol.dispose]());
  }

  take(id: string): DirectWait | undefined {
    const wait = this.#waits.size === 0 ? undefined : this.#waits.get(this.#keys.record(id));
    if (wait?.state !== "submitted") return undefined;
    wait.state = "taken";
    return wait;
  }

  /** Returns null if the outcome must come from the watch. */
  async outcomeOf(wait: DirectWait, ctx: OperationContext): Promise<FinishedRecord | null> {
    const { clock } = this.#store;
    const { key, messageId } = wait;
    this.#subscribe(messageId.slice(STAMP_LENGTH));
    for (let reads = 0; reads < MAX_READS; reads++) {
      const { promise, resolve } = wait.change;
      const timer = clock.after(READ_MS, () => resolve("read"), true);
      const found = await ctx.race(promise).finally(() => timer.cancel());
      if (found === "watch") return null;
      wait.change = Promise.withResolvers();
      const kv = found === "read" ? await ctx.race(this.#read(wait, ctx)) : found;
      if (kv === undefined) return null;
      if (isRecordOf(kv.value, messageId)) {
        if (this.#subscription?.isActive() === true) continue;
        return null;
      }
      // As after an eager start, a worker of this client first updates its counts and calls its listeners.
      await new Promise<void>((done) => clock.soon(done));
      const record = decodeRecord(key, kv.value);
      recordSighting(record, kv);
      return record.state === "open" ? null : record;
    }
    return null;
  }

  /** Returns the task's open record, or the one that has replaced it. Never rejects: the shared watch reports a lasting failure. */
  async #read(wait: DirectWait, ctx: OperationContext): Promise<KeyValue | undefined> {
    const kv = (await this.#store.range(rangeRequest(wait.key)).catch(() => null))?.kvs[0];
    const isOwnOutcome = kv !== undefined && !isOpenValue(kv.value) && kv.createRevision <= wait.submittedAt;
    if (isOwnOutcome || isRecordOf(kv?.value ?? "", wait.messageId)) return kv;
    return await this.#findSuccessor(wait, ctx).catch(() => undefined);
  }

  /** Waits for the first write since the submission that replaces the open record. Returns undefined if that is a deletion. */
  async #findSuccessor(wait: DirectWait, ctx: OperationContext): Promise<KeyValue | undefined> {
    const { key, messageId, generation, submittedAt } = wait;
    if (ctx.isDone || generation !== clusterGeneration(this.#store)) return undefined;
    const request = {
      key,
      rangeEnd: "",
      startRevision: submittedAt + 1,
      prevKv: true,
      without: [],
      progress: false,
    };
    for await (const { events } of this.#store.watch(request, { signal: ctx.signal })) {
      const event = events.find((each) => endsRecord(each, messageId));
      if (event !== undefined) return event.type === "put" ? event.kv : undefined;
    }
    return undefined;
  }

  #subscribe(messageIdSuffix: ByteString): void {
    this.#wasUsed = true;
    if (this.#subscription !== null) return;
    this.#messageIdSuffix = messageIdSuffix;
    this.#subscription =
      this.#store.databaseServer?.subscribe?.({
        prefix: this.#keys.records,
        messageIdSuffix,
        onEvent: (event, isCertain) => this.#onEvent(event, isCertain),
        onMissed: () => this.#readAll(),
      }) ?? null;
    if (this.#subscription !== null) this.#endIfUnused();
  }

  #endIfUnused(): void {
    if (this.#wasUsed) this.#store.clock.after(UNUSED_MS, () => this.#endIfUnused());
    else {
      this.#subscription?.end();
      this.#subscription = null;
      this.#readAll();
    }
    this.#wasUsed = false;
  }

  #readAll(): void {
    for (const { change } of this.#waits.values()) change.resolve("read");
  }

  #onEvent(event: WatchEvent, isCertain: boolean): void {
    const { type, kv } = event;
    const wait = this.#waits.get(kv.key);
    if (wait === undefined || isRecordOf(kv.value, wait.messageId)) return;
    wait.change.resolve(isCertain && type === "put" && endsRecord(event, wait.messageId) ? kv : "read");
  }
}

function endsRecord({ kv, prevKv }: WatchEvent, messageId: ByteString): boolean {
  return isRecordOf(prevKv?.value ?? "", messageId) && !isRecordOf(kv.value, messageId);
}
