/**
 * The sagas of one type that this process goes on with: its own, and those that nobody has.
 *
 *     follow saga/<type>//l/ ──▶ under way, without an owner? ──(a little later, by chance)──▶ claim ──▶ Run
 *                                         ▲                                                       │
 *                                         └──(the owner's lease ends, or it gives the saga up)────┘
 *
 * All processes that have defined the type see the same; the claim lets one. A saga of another shape (the steps of an
 * older or newer program) is left to those that have it.
 */
import type { QuorateError } from "../../../errors.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { CallOptions } from "../../connection/store.ts";
import { endedPromise } from "../../context/background.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { comparison, isAbsent, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { Ownership, type SessionWriter } from "../ownership.ts";
import { closedDefinition } from "./errors.ts";
import { decodeRecord, encodeRecord, isInProgress, type SagaKeys, type SagaRecord } from "./record.ts";
import { type ClaimedSaga, Run, type RunOptions } from "./run.ts";
import { transition } from "./transitions.ts";

/** So that not all processes claim at the same moment. */
const JITTER_MS = 50;

export interface SagaRunnerOptions extends RunOptions {
  readonly ledger: SessionWriter;
  readonly keys: SagaKeys;
  /** How many at once; those beyond wait, or are other processes'. */
  readonly concurrency: number;
}

export class SagaRunner {
  /** Resolves when it was closed. @throws QuorateError why it cannot go on with sagas of others */
  readonly ended: Promise<void>;
  readonly #options: SagaRunnerOptions;
  readonly #running = new Map<string, Run>();
  /** Being claimed or created. */
  readonly #claiming = new Set<string>();
  /** Values of the keys of each saga that is under way, by their letters. */
  readonly #liveKeys = new Map<string, Map<string, ByteString>>();
  readonly #waiting = new Set<string>();
  /** Of another shape, as their records say. */
  readonly #incompatible = new Set<string>();
  readonly #stop = new AbortController();
  readonly #backoff: Backoff;
  #closing = false;

  constructor(options: SagaRunnerOptions) {
    this.#options = options;
    this.#backoff = new Backoff(options.store.random, 100, 5_000);
    this.ended = endedPromise(options.store, this.#watch());
  }

  /** Ids of those that it goes on with. */
  get running(): readonly string[] {
    return [...this.#running.keys()];
  }

  /** Creates a saga, and goes on with it if there is room. Returns false if there was one. */
  async create(id: string, initial: SagaRecord): Promise<boolean> {
    if (this.#closing) throw closedDefinition(this.#options.keys.type);
    if (this.#isFull || this.#claiming.has(id)) return await createUnowned(this.#options, id, initial);
    const { ledger, keys, plan, store } = this.#options;
    const keySet = keys.of(id);
    this.#claiming.add(id);
    const context = { at: store.clock.wallClock(), busy: 0, leaving: false };
    const { record, begin } = transition(plan, initial, { type: "owned", takenOver: false }, context);
    try {
      const ownership = await Ownership.claim(ledger, keySet.owner, {
        compare: [isAbsent(keySet.record)],
        success: [putOp(keySet.record, encodeRecord(record)), putOp(keySet.active, record.shape)],
      });
      if (ownership === null) return false;
      this.#run({ id, keySet, record, modRevision: ownership.fence, ownership, begin });
      return true;
    } finally {
      this.#claiming.delete(id);
      this.#reconcile(id);
    }
  }

  /** Takes no more, and lets attempts end; then others go on. @throws QuorateError `TIMEOUT`, `ABORTED`: they were aborted */
  async close(options?: CallOptions): Promise<void> {
    this.#closing = true;
    using ctx = new OperationContext(this.#options.store.clock, options);
    const runs = [...this.#running.values()];
    for (const run of runs) run.leave();
    try {
      await ctx.race(Promise.all(runs.map(({ ended }) => ended)));
    } catch (error) {
      for (const run of runs) run.abort(error as QuorateError);
      throw error;
    } finally {
      this.#stop.abort();
    }
  }

  get #isFull(): boolean {
    return this.#running.size + this.#claiming.size >= this.#options.concurrency;
  }

  async #watch(): Promise<void> {
    const { store, keys } = this.#options;
    for await (const { events } of listAndWatch(store, prefixRange(keys.live), { signal: this.#stop.signal })) {
      const touched = new Set(events.map((event) => this.#applyEvent(event)));
      for (const id of touched) {
        this.#incompatible.delete(id);
        this.#reconcile(id);
      }
    }
  }

  #applyEvent({ type, kv }: WatchEvent): string {
    const { id, letter } = this.#options.keys.parsed(kv.key);
    const liveKeys = this.#liveKeys.get(id) ?? new Map<string, ByteString>();
    if (type === "put") liveKeys.set(letter, kv.value);
    else liveKeys.delete(letter);
    if (liveKeys.size > 0) this.#liveKeys.set(id, liveKeys);
    else this.#liveKeys.delete(id);
    return id;
  }

  #reconcile(id: string): void {
    const liveKeys = this.#liveKeys.get(id);
    const run = this.#running.get(id);
    if (run !== undefined) {
      const cancel = liveKeys?.get("c");
      if (cancel !== undefined) run.cancel(textOf(cancel));
    }
    if (run === undefined && !this.#claiming.has(id) && this.#isClaimable(id)) this.#waiting.add(id);
    else this.#waiting.delete(id);
    this.#claimWaiting();
  }

  #isClaimable(id: string): boolean {
    const liveKeys = this.#liveKeys.get(id);
    const shape = liveKeys?.get("a") ?? liveKeys?.get("f");
    if (liveKeys === undefined || shape === undefined || liveKeys.has("o") || this.#incompatible.has(id)) return false;
    return shape === "" || shape === this.#options.plan.shape;
  }

  #claimWaiting(): void {
    for (const id of this.#waiting) {
      if (this.#closing || this.#isFull) return;
      this.#waiting.delete(id);
      this.#claiming.add(id);
      void this.#claim(id).finally(() => {
        this.#claiming.delete(id);
        this.#reconcile(id);
      });
    }
  }

  async #claim(id: string): Promise<void> {
    const { store, ledger, keys, plan } = this.#options;
    using ctx = new OperationContext(store.clock, { signal: this.#stop.signal });
    try {
      await ctx.sleep((store.random.uint32() / 2 ** 32) * JITTER_MS);
      const keySet = keys.of(id);
      if (!this.#isClaimable(id)) return;
      const [kv] = (await ctx.race(store.range(rangeRequest(keySet.record), ctx.callOptions()))).kvs;
      if (kv === undefined) return;
      const record = decodeRecord(keySet.record, kv.value);
      if (!isInProgress(record)) return;
      if (record.shape !== "" && record.shape !== plan.shape) {
        this.#incompatible.add(id);
        return;
      }
      const { modRevision } = kv;
      const ifUnchanged = { compare: [comparison(keySet.record, { modRevision })], success: [] };
      const ownership = await Ownership.claim(ledger, keySet.owner, ifUnchanged);
      if (ownership === null) return;
      this.#backoff.reset();
      this.#run({ id, keySet, record: { ...record, shape: plan.shape }, modRevision, ownership, begin: null });
    } catch (error) {
      if (hasCode(error, "CLOSED")) this.#closing = true;
      if (hasCode(error, "MALFORMED")) this.#incompatible.add(id);
      await ctx.sleep(this.#backoff.next()).catch(() => undefined);
    }
  }

  #run(claimed: ClaimedSaga): void {
    const { id } = claimed;
    const run = new Run(this.#options, claimed);
    this.#running.set(id, run);
    if (this.#closing) run.leave();
    void run.ended.then(() => {
      this.#running.delete(id);
      this.#reconcile(id);
    });
  }
}

/** A saga that whoever has room goes on with. Returns false if there was one. */
export async function createUnowned(
  { ledger, keys }: { readonly ledger: SessionWriter; readonly keys: SagaKeys },
  id: string,
  record: SagaRecord,
): Promise<boolean> {
  const keySet = keys.of(id);
  const { succeeded } = await ledger.write({
    compare: [isAbsent(keySet.record)],
    success: [putOp(keySet.record, encodeRecord(record)), putOp(keySet.active, record.shape)],
  });
  return succeeded;
}
