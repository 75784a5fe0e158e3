/**
 * A partition in the hands of a member: reads what is behind the group's position, hands it out, and moves the position.
 *
 *     claimed ─▶ position, marks, attempts ─▶ read a page ─▶ note it as begun ─▶ hand out ─▶ settled ─▶ position … ─▶ released
 *
 * Every write compares the claim: one that lost it moves nothing. Settled messages of a turn are written together; the
 * position passes a message only when all before are done, and those done behind it are marked.
 */

import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { deleteOp, getOp, prefixEnd, prefixRange, putOp, rangeAt, rangeRequest } from "../../kv/requests.ts";
import type { Claim } from "../queue/claim.ts";
import { type GroupLayout, offsetOfMessage, type TopicLayout } from "./layout.ts";
import { BEGINNING } from "./offset.ts";
import { decodeRecord, encodeRecord } from "./record.ts";
import { type Entry, Window } from "./window.ts";

export interface PartitionParts {
  readonly store: Store;
  readonly layout: TopicLayout;
  readonly group: GroupLayout;
  readonly partition: number;
  readonly claim: Claim;
  /** Something may be handed out now. */
  readonly onChange: () => void;
  /** It is over: released, or lost. */
  readonly onEnd: (run: PartitionRun) => void;
}

interface PendingAck {
  readonly entry: Entry;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

const PAGE = 64;
/** Not done, of what was read. */
const WINDOW = 256;
/** Done behind one that is not: what is beyond waits for that one. */
const MAX_OUT_OF_ORDER = 10_000;
const MAX_MARKERS_PER_TXN = 40;

export class PartitionRun {
  readonly partition: number;
  readonly claim: Claim;
  readonly #parts: PartitionParts;
  #window: Window | null = null;
  /** Up to where it is noted in the store that messages were begun. */
  #startedUpTo = BEGINNING;
  #hasMarkers = false;
  #hasAttempts = false;
  #isDirty = true;
  #isFilling = false;
  #isCommitting = false;
  #isReleasing = false;
  #pendingAcks: PendingAck[] = [];
  /** How often messages had been begun when it was claimed. */
  #attemptCounts: ReadonlyMap<ByteString, number> = new Map();
  /** What was done behind the position then. */
  #markers: ReadonlySet<ByteString> = new Set();

  constructor(parts: PartitionParts) {
    this.#parts = parts;
    this.partition = parts.partition;
    this.claim = parts.claim;
    parts.claim.onEnd((reason) => {
      for (const { reject } of this.#pendingAcks.splice(0)) reject(reason);
      // Not before whoever made it knows it.
      parts.store.clock.afterEvent(() => parts.onEnd(this));
    });
    this.#runInBackground(this.#load());
  }

  get releasing(): boolean {
    return this.#isReleasing;
  }

  /** Something came into the partition. */
  wake(): void {
    this.#isDirty = true;
    this.#fill();
  }

  /** Up to `max` messages to be begun now. */
  next(max: number): readonly Entry[] {
    if (this.#window === null || this.#isReleasing || !this.claim.held) return [];
    const entries = this.#window.next(max, this.#parts.store.clock.now());
    this.#fill();
    return entries;
  }

  /** When a message that is to be tried again is due, on the store's clock; null: none waits. */
  nextDue(): number | null {
    return this.#window?.nextDue() ?? null;
  }

  /** It was handed out, and nobody says what becomes of it: it is handed out again, after a while. */
  requeue(entry: Entry, delayMs = 0): void {
    this.#window?.settle(entry, "waiting", delayMs === 0 ? 0 : this.#parts.store.clock.now() + delayMs);
    this.#finishRelease();
  }

  /** Done. Resolves when that is in the store. @throws QuorateError `FENCED` */
  ack(entry: Entry): Promise<void> {
    if (!this.claim.held) return Promise.reject(this.claim.reason);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#window?.settle(entry, "done");
    this.#pendingAcks.push({ entry, resolve, reject });
    this.#commit();
    this.#parts.onChange();
    return promise;
  }

  /** Done, with what is written in the same transaction. @throws QuorateError `FENCED` */
  async ackWith(entry: Entry, extraOps: readonly RequestOp[]): Promise<void> {
    const { group, partition } = this.#parts;
    const ackOps = entry.isReplay
      ? [deleteOp(group.replay(partition, entry.offset)), deleteOp(group.attempts(partition, entry.offset))]
      : [putOp(group.done(partition, entry.offset), "")];
    await this.#write([...ackOps, ...extraOps]);
    this.#hasMarkers = true;
    entry.isMarked = true;
    this.#window?.settle(entry, "done");
    this.#commit();
    this.#parts.onChange();
  }

  /** A dead letter. @throws QuorateError `FENCED` */
  async deadLetter(entry: Entry, reason: string, extraOps: readonly RequestOp[]): Promise<void> {
    const { group, partition, store } = this.#parts;
    const { envelope, payload } = entry.record;
    const dead = { reason, at: store.clock.wallClock(), attempts: entry.attempts };
    const value = encodeRecord({ ...envelope, dead }, payload);
    await this.ackWith(entry, [putOp(group.dead(partition, entry.offset), value), ...extraOps]);
  }

  /** To be begun again after a while. @throws QuorateError `FENCED` */
  async retry(entry: Entry, delayMs: number): Promise<void> {
    await this.recordAttempts(entry, entry.attempts);
    const { clock } = this.#parts.store;
    this.#window?.settle(entry, "waiting", clock.now() + Math.max(delayMs, 1));
    this.#finishRelease();
    this.#parts.onChange();
  }

  /** Notes how often it was begun. @throws QuorateError `FENCED` */
  async recordAttempts(entry: Entry, attempts: number): Promise<void> {
    const { group, partition } = this.#parts;
    this.#hasAttempts = true;
    await this.#write([putOp(group.attempts(partition, entry.offset), `${attempts}`)]);
  }

  /** @throws QuorateError `FENCED` */
  async write(operations: readonly RequestOp[]): Promise<void> {
    await this.#write(operations);
  }

  /** Hands out no more, and lets others have it when what is out has been settled. */
  release(): void {
    this.#isReleasing = true;
    this.#finishRelease();
  }

  /** `release`; resolves when others can have it, at once if somebody must settle something first. */
  async releaseAndWait(): Promise<void> {
    this.release();
    if (!this.claim.held || (this.#window?.inFlight ?? 0) > 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.claim.onEnd(() => resolve());
    await promise;
  }

  async #load(): Promise<void> {
    const { group, partition, layout } = this.#parts;
    const responses = await this.claim.readAll([
      getOp(group.position(partition)),
      getOp(group.clearStarted(partition)),
      getOp(group.allDone(partition), { rangeEnd: prefixEnd(group.allDone(partition)), keysOnly: true }),
      getOp(group.allAttempts(partition), { rangeEnd: prefixEnd(group.allAttempts(partition)) }),
    ]);
    const [position, started, done, attempts] = [0, 1, 2, 3].map((at) => rangeAt(responses, at).kvs);
    const from = position?.[0]?.value ?? BEGINNING;
    this.#startedUpTo = started?.[0]?.value ?? BEGINNING;
    const markers = new Set(done?.map(({ key }) => key.slice(group.allDone(partition).length)));
    const counts = new Map(
      attempts?.map(({ key, value }) => [key.slice(group.allAttempts(partition).length), Number(value)]),
    );
    this.#hasMarkers = markers.size > 0;
    this.#hasAttempts = counts.size > 0;
    const window = new Window(from);
    // What a member before may have begun comes first, with what is known of it.
    while (this.claim.held && window.readUpTo < this.#startedUpTo) {
      const { key } = layout.after(partition, window.readUpTo);
      const { rangeEnd } = layout.upTo(partition, this.#startedUpTo);
      const kvs = await this.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
      window.add(kvs.map((kv) => this.#entry(kv.key, kv.value, { markers, counts, isSuspect: true })));
      if (kvs.length < PAGE) break;
    }
    this.#attemptCounts = counts;
    this.#markers = markers;
    this.#window = window;
    await this.#readReplays();
    this.#fill();
    this.#finishRelease();
    this.#parts.onChange();
  }

  #entry(
    key: ByteString,
    value: ByteString,
    known: {
      readonly markers: ReadonlySet<ByteString>;
      readonly counts: ReadonlyMap<ByteString, number>;
      readonly isSuspect: boolean;
      readonly isReplay?: boolean;
    },
  ): Entry {
    const { layout, partition, group } = this.#parts;
    const { isReplay = false, isSuspect } = known;
    const offset = isReplay ? group.offsetOfReplay(partition, key) : offsetOfMessage(layout, partition, key);
    const isDone = known.markers.has(offset) && !isReplay;
    return {
      offset,
      record: decodeRecord(key, value),
      isReplay,
      isSuspect,
      // Begun at least once, if it was not noted how often.
      attempts: known.counts.get(offset) ?? (isSuspect && !isReplay ? 1 : 0),
      state: isDone ? "done" : "waiting",
      isMarked: isDone,
      notBefore: 0,
    };
  }

  /** Reads on, if there is room in the window and something to be read. */
  #fill(): void {
    const window = this.#window;
    if (window === null || this.#isFilling || !this.#isDirty || this.#isReleasing || !this.claim.held) return;
    if (window.size >= WINDOW - PAGE || window.markerCount >= MAX_OUT_OF_ORDER) return;
    this.#isFilling = true;
    this.#runInBackground(
      this.#readPage(window).finally(() => {
        this.#isFilling = false;
        this.#fill();
      }),
    );
  }

  async #readPage(window: Window): Promise<void> {
    const { layout, partition, group } = this.#parts;
    this.#isDirty = false;
    await this.#readReplays();
    const { key, rangeEnd } = layout.after(partition, window.readUpTo);
    const kvs = await this.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
    if (kvs.length === PAGE) this.#isDirty = true;
    const known = { markers: this.#markers, counts: this.#attemptCounts, isSuspect: false };
    const entries = kvs.map((kv) => this.#entry(kv.key, kv.value, known));
    const last = entries.at(-1)?.offset;
    if (last === undefined) return;
    if (last > this.#startedUpTo) {
      await this.#write([putOp(group.clearStarted(partition), last)]);
      this.#startedUpTo = last;
    }
    window.add(entries);
    // The position may pass those that were done before.
    if (entries.some(({ isMarked }) => isMarked)) this.#commit();
    this.#parts.onChange();
  }

  /** Dead letters that are to be tried again. */
  async #readReplays(): Promise<void> {
    const { group, partition } = this.#parts;
    const { key, rangeEnd } = prefixRange(group.allReplays(partition));
    const kvs = await this.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
    const none: ReadonlySet<ByteString> = new Set();
    const entries = kvs.map((kv) =>
      this.#entry(kv.key, kv.value, { markers: none, counts: this.#attemptCounts, isSuspect: true, isReplay: true }),
    );
    const unknown = entries.filter(({ offset }) => this.#window?.hasReplay(offset) === false);
    if (unknown.length === 0) return;
    this.#window?.add(unknown);
    this.#parts.onChange();
  }

  /** Writes what was settled, one transaction at a time. */
  #commit(): void {
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    // What is settled in one turn goes together.
    this.#parts.store.clock.afterEvent(() => {
      this.#runInBackground(
        this.#commitAll().finally(() => {
          this.#isCommitting = false;
          if (this.#pendingAcks.length > 0 && this.claim.held) this.#commit();
          else this.#finishRelease();
        }),
      );
    });
  }

  async #commitAll(): Promise<void> {
    const window = this.#window;
    if (window === null) return;
    for (;;) {
      const progress = window.progress(MAX_MARKERS_PER_TXN);
      const operations = this.#operations(progress.position, progress.unmarked);
      if (operations.length === 0) return;
      await this.#write(operations);
      window.onCommitted(progress);
      const { position } = window;
      this.#pendingAcks = this.#pendingAcks.filter(({ entry, resolve }) => {
        if (!entry.isMarked && (entry.isReplay || entry.offset > position)) return true;
        resolve();
        return false;
      });
      this.#fill();
    }
  }

  #operations(position: ByteString | null, unmarked: readonly Entry[]): readonly RequestOp[] {
    const { group, partition } = this.#parts;
    const operations: RequestOp[] = [];
    if (position !== null) {
      operations.push(putOp(group.position(partition), position));
      const end = `${position}/`;
      if (this.#hasMarkers) operations.push(deleteOp(group.allDone(partition), group.done(partition, end)));
      if (this.#hasAttempts) operations.push(deleteOp(group.allAttempts(partition), group.attempts(partition, end)));
    }
    for (const entry of unmarked) {
      if (entry.isReplay) {
        operations.push(deleteOp(group.replay(partition, entry.offset)));
        if (position === null) operations.push(deleteOp(group.attempts(partition, entry.offset)));
      } else {
        this.#hasMarkers = true;
        operations.push(putOp(group.done(partition, entry.offset), ""));
      }
    }
    return operations;
  }

  #finishRelease(): void {
    if (!this.#isReleasing || this.#isCommitting || !this.claim.held) return;
    if (this.#window !== null && (this.#window.inFlight > 0 || this.#pendingAcks.length > 0)) return;
    const { group, partition } = this.#parts;
    // Nothing is begun: whoever comes next suspects nothing.
    const clearStarted = this.#window === null ? [] : [deleteOp(group.clearStarted(partition))];
    this.#runInBackground(this.#write([this.claim.releaseOp, ...clearStarted]).then(() => this.claim.end()));
  }

  async #write(success: readonly RequestOp[]): Promise<void> {
    await this.claim.write({ request: { compare: [], success, failure: [] } });
  }

  /** What fails ends the claim, and is told to all who hold something of it: whoever has the partition next reads anew. */
  #runInBackground(work: Promise<void>): void {
    work.catch(() => this.claim.drop([]));
  }
}
