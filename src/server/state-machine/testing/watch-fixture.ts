/** Fixtures for `WatchHub` tests: a history that the test writes, and a sink that checks the delivery guarantees. */
import assert from "node:assert/strict";
import type { KeyValue, WatchEvent } from "../../../shared/wire/kv.ts";
import type { HistorySource, KeyRecord } from "../record.ts";
import type { Watcher, WatchRequest, WatchSink } from "../watch.ts";

/** A history that retains every change, but fails an assertion if a compacted revision is read. */
export class History implements HistorySource {
  revision = 1;
  compactRevision = -1;
  readonly all: KeyRecord[] = [];
  readonly #newest = new Map<string, KeyRecord>();

  /** Adds one revision that puts each key, or deletes it if its name starts with "-". Returns the revision. */
  change(...keys: string[]): number {
    this.revision += 1;
    keys.forEach((name, sub) => {
      const deleted = name.startsWith("-");
      const key = deleted ? name.slice(1) : name;
      const older = this.#newest.get(key) ?? null;
      const live = older !== null && !older.deleted;
      const record: KeyRecord = {
        key,
        createRevision: deleted ? 0 : live ? older.createRevision : this.revision,
        modRevision: this.revision,
        version: deleted ? 0 : live ? older.version + 1 : 1,
        value: deleted ? "" : `${key}@${this.revision}`,
        lease: 0n,
        sub,
        deleted,
        older,
      };
      this.all.push(record);
      this.#newest.set(key, record);
    });
    return this.revision;
  }

  forEachChange(from: number, visit: (record: KeyRecord) => boolean): void {
    assert.ok(from >= this.compactRevision, `requested revision ${from}, compacted at ${this.compactRevision}`);
    let low = 0;
    let high = this.all.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.all[middle]?.modRevision ?? 0) < from) low = middle + 1;
      else high = middle;
    }
    for (let index = low; index < this.all.length; index++) {
      const record = this.all[index];
      if (record === undefined || !visit(record)) return;
    }
  }

  previous(record: KeyRecord): KeyValue | null {
    return record.older === null || record.older.deleted ? null : record.older;
  }
}

/** A sink that records events and checks the delivery guarantees. */
export class Client implements WatchSink {
  readonly received: WatchEvent[] = [];
  readonly calls: { count: number; revision: number }[] = [];
  compactedAt: number | null = null;
  /** The sink pauses the watcher on every nth call; 0 means never. */
  readonly pauseEvery: number;
  paused = false;
  ended = false;

  constructor(pauseEvery = 0) {
    this.pauseEvery = pauseEvery;
  }

  events(_watcher: Watcher, events: readonly WatchEvent[], revision: number): boolean {
    assert.equal(this.ended, false, "events after the end");
    assert.equal(this.paused, false, "events to a paused watcher");
    assert.ok(events.length > 0, "an empty delivery");
    const before = this.calls.at(-1)?.revision ?? 0;
    for (const { kv } of events) assert.ok(kv.modRevision > before, "a revision was split between two calls");
    assert.ok((events.at(-1)?.kv.modRevision ?? 0) <= revision);
    this.received.push(...events);
    this.calls.push({ count: events.length, revision });
    this.paused = this.pauseEvery > 0 && this.calls.length % this.pauseEvery === 0;
    return !this.paused;
  }

  compacted(_watcher: Watcher, compactRevision: number): void {
    assert.equal(this.ended, false, "ended twice");
    this.compactedAt = compactRevision;
    this.ended = true;
  }

  get seen(): string[] {
    return this.received.map(({ type, kv }) => `${type} ${kv.key}@${kv.modRevision}`);
  }
}

export function request(
  key: string,
  rangeEnd = "",
  startRevision = 0,
  overrides: Partial<WatchRequest> = {},
): WatchRequest {
  return { key, rangeEnd, startRevision, prevKv: false, noPut: false, noDelete: false, ...overrides };
}

export function matches({ key, rangeEnd, noPut, noDelete }: WatchRequest, record: KeyRecord): boolean {
  if (record.deleted ? noDelete : noPut) return false;
  if (rangeEnd === "") return record.key === key;
  return record.key >= key && (rangeEnd === "\0" || record.key < rangeEnd);
}
