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
import { follow } from "../../kv/list-and-watch.ts";
import { comparison, isAbsent, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { type Ledger, Ownership } from "../ownership.ts";
import { closedDefinition } from "./errors.ts";
import { decodeRecord, encodeRecord, isUnderWay, type SagaKeys, type SagaRecord } from "./record.ts";
import { type Claimed, Run, type RunParts } from "./run.ts";
import { transition } from "./transitions.ts";

/** So that not all processes claim at the same moment. */
const JITTER_MS = 50;

export interface CrewParts extends RunParts {
  readonly ledger: Ledger;
  readonly keys: SagaKeys;
  /** How many at once; those beyond wait, or are other processes'. */
  readonly concurrency: number;
}

export class Crew {
  /** Resolves when it was closed. @throws QuorateError why it cannot go on with sagas of others */
  readonly ended: Promise<void>;
  readonly #parts: CrewParts;
  readonly #running = new Map<string, Run>();
  /** Being claimed or created. */
  readonly #claiming = new Set<string>();
  /** Values of the keys of each saga that is under way, by their letters. */
  readonly #marks = new Map<string, Map<string, ByteString>>();
  readonly #waiting = new Set<string>();
  /** Of another shape, as their records say. */
  readonly #unfit = new Set<string>();
  readonly #stop = new AbortController();
  readonly #backoff: Backoff;
  #closing = false;

  constructor(parts: CrewParts) {
    this.#parts = parts;
    this.#backoff = new Backoff(parts.store.random, 100, 5_000);
    this.ended = endedPromise(parts.store, this.#follow());
  }

  /** Ids of those that it goes on with. */
  get running(): readonly string[] {
    return [...this.#running.keys()];
  }

  /** Creates a saga, and goes on with it if there is room. Returns false if there was one. */
  async create(id: string, fresh: SagaRecord): Promise<boolean> {
    if (this.#closing) throw closedDefinition(this.#parts.keys.type);
    if (this.#isFull || this.#claiming.has(id)) return await createUnowned(this.#parts, id, fresh);
    const { ledger, keys, plan, store } = this.#parts;
    const place = keys.of(id);
    this.#claiming.add(id);
    const moment = { at: store.clock.wallClock(), busy: 0, leaving: false };
    const { record, begin } = transition(plan, fresh, { is: "owned", takenOver: false }, moment);
    try {
      const ownership = await Ownership.claim(ledger, place.owner, {
        compare: [isAbsent(place.record)],
        success: [putOp(place.record, encodeRecord(record)), putOp(place.active, record.shape)],
      });
      if (ownership === null) return false;
      this.#run({ id, place, record, modRevision: ownership.fence, ownership, begin });
      return true;
    } finally {
      this.#claiming.delete(id);
      this.#consider(id);
    }
  }

  /** Takes no more, and lets attempts end; then others go on. @throws QuorateError `TIMEOUT`, `ABORTED`: they were aborted */
  async close(options?: CallOptions): Promise<void> {
    this.#closing = true;
    using ctx = new OperationContext(this.#parts.store.clock, options);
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
    return this.#running.size + this.#claiming.size >= this.#parts.concurrency;
  }

  async #follow(): Promise<void> {
    const { store, keys } = this.#parts;
    for await (const { events } of follow(store, prefixRange(keys.live), { signal: this.#stop.signal })) {
      const touched = new Set(events.map((event) => this.#mark(event)));
      for (const id of touched) {
        this.#unfit.delete(id);
        this.#consider(id);
      }
    }
  }

  #mark({ type, kv }: WatchEvent): string {
    const { id, letter } = this.#parts.keys.parsed(kv.key);
    const marks = this.#marks.get(id) ?? new Map<string, ByteString>();
    if (type === "put") marks.set(letter, kv.value);
    else marks.delete(letter);
    if (marks.size > 0) this.#marks.set(id, marks);
    else this.#marks.delete(id);
    return id;
  }

  #consider(id: string): void {
    const marks = this.#marks.get(id);
    const run = this.#running.get(id);
    if (run !== undefined) {
      const cancel = marks?.get("c");
      if (cancel !== undefined) run.cancel(textOf(cancel));
    }
    if (run === undefined && !this.#claiming.has(id) && this.#isFree(id)) this.#waiting.add(id);
    else this.#waiting.delete(id);
    this.#fill();
  }

  #isFree(id: string): boolean {
    const marks = this.#marks.get(id);
    const shape = marks?.get("a") ?? marks?.get("f");
    if (marks === undefined || shape === undefined || marks.has("o") || this.#unfit.has(id)) return false;
    return shape === "" || shape === this.#parts.plan.shape;
  }

  #fill(): void {
    for (const id of this.#waiting) {
      if (this.#closing || this.#isFull) return;
      this.#waiting.delete(id);
      this.#claiming.add(id);
      void this.#claim(id).finally(() => {
        this.#claiming.delete(id);
        this.#consider(id);
      });
    }
  }

  async #claim(id: string): Promise<void> {
    const { store, ledger, keys, plan } = this.#parts;
    using ctx = new OperationContext(store.clock, { signal: this.#stop.signal });
    try {
      await ctx.sleep((store.random.uint32() / 2 ** 32) * JITTER_MS);
      const place = keys.of(id);
      if (!this.#isFree(id)) return;
      const [kv] = (await ctx.race(store.range(rangeRequest(place.record), ctx.callOptions()))).kvs;
      if (kv === undefined) return;
      const record = decodeRecord(place.record, kv.value);
      if (!isUnderWay(record)) return;
      if (record.shape !== "" && record.shape !== plan.shape) {
        this.#unfit.add(id);
        return;
      }
      const { modRevision } = kv;
      const asRead = { compare: [comparison(place.record, { modRevision })], success: [] };
      const ownership = await Ownership.claim(ledger, place.owner, asRead);
      if (ownership === null) return;
      this.#backoff.reset();
      this.#run({ id, place, record: { ...record, shape: plan.shape }, modRevision, ownership, begin: null });
    } catch (error) {
      if (hasCode(error, "CLOSED")) this.#closing = true;
      if (hasCode(error, "MALFORMED")) this.#unfit.add(id);
      await ctx.sleep(this.#backoff.next()).catch(() => undefined);
    }
  }

  #run(claimed: Claimed): void {
    const { id } = claimed;
    const run = new Run(this.#parts, claimed);
    this.#running.set(id, run);
    if (this.#closing) run.leave();
    void run.ended.then(() => {
      this.#running.delete(id);
      this.#consider(id);
    });
  }
}

/** A saga that whoever has room goes on with. Returns false if there was one. */
export async function createUnowned(
  { ledger, keys }: { readonly ledger: Ledger; readonly keys: SagaKeys },
  id: string,
  record: SagaRecord,
): Promise<boolean> {
  const place = keys.of(id);
  const { succeeded } = await ledger.write({
    compare: [isAbsent(place.record)],
    success: [putOp(place.record, encodeRecord(record)), putOp(place.active, record.shape)],
  });
  return succeeded;
}
