/**
 * Watches that read the log together. Those that have caught up share one position, so a read touches only the watches
 * that are new, receive an event or have asked for progress.
 */

import { storeErrors } from "../../../client/connection/errors.ts";
import type { RemoteWatch } from "../../../client/connection/remote/remote-watch.ts";
import type { WatchRequest } from "../../../client/connection/store.ts";
import { prefixEnd } from "../../../client/kv/requests.ts";
import { IntervalTree } from "../../../shared/collections/interval-tree.ts";
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import { type Changes, type LogReader, logPrefix, NEVER, type RowFilter } from "./log-reader.ts";
import { endOf } from "./wire.ts";

/** With more distinct ranges, the log is read by prefix. */
const MAX_RANGES = 64;
const MAX_EXPECTED_PREFIXES = 256;
/** The prefixes of the latest events are expected again, because a notification may be late or missing. */
const RECENT_PREFIXES = 8;
/** The rows of a prefix with more watches are not searched for their keys. */
const MAX_SEARCHING_WATCHES = 16;

export class WatchGroup {
  isReading = false;
  isDue = false;
  /** Added since the last read began. They are in none of the other collections. */
  readonly #added = new Set<RemoteWatch>();
  /** These are at their own `nextRevision`. */
  readonly #joining = new Set<RemoteWatch>();
  /** These have every event up to `#position`, even if their `nextRevision` is lower. */
  readonly #joined = new Set<RemoteWatch>();
  readonly #withProgress = new Set<RemoteWatch>();
  readonly #byRange = new IntervalTree<RemoteWatch>();
  readonly #expected = new Set<ByteString>();
  #recent: readonly ByteString[] = [];
  #position = 0;

  get isEmpty(): boolean {
    return this.#added.size + this.#joining.size + this.#joined.size === 0;
  }

  /** The watches that have taken part in a read. */
  get members(): readonly RemoteWatch[] {
    return [...this.#joining, ...this.#joined];
  }

  isBehind(revision: number): boolean {
    return this.#added.size + this.#joining.size > 0 || (this.#joined.size > 0 && this.#position < revision);
  }

  add(watch: RemoteWatch): void {
    this.#added.add(watch);
  }

  /** Removes a watch, whose `nextRevision` then says where it continues. */
  delete(watch: RemoteWatch): void {
    if (this.#joined.delete(watch)) watch.recordProgress(this.#position);
    this.#added.delete(watch);
    this.#joining.delete(watch);
    this.#withProgress.delete(watch);
    this.#byRange.remove(watch.request.key, endOf(watch.request), watch);
  }

  /** From now on, tells a member how far each read has come. A watch that has just been added learns that anyway. */
  reportProgress(watch: RemoteWatch): void {
    if (this.#joining.has(watch) || this.#joined.has(watch)) this.#withProgress.add(watch);
  }

  /** Whether a watch that may cover a key with this prefix passes `test`. */
  some(prefix: ByteString, test: (watch: RemoteWatch) => boolean): boolean {
    return this.#byRange.someWithPrefix(prefix, test);
  }

  forEachCovering(key: ByteString, visit: (watch: RemoteWatch) => void): void {
    this.#byRange.stab(key, visit);
  }

  /** Notes that a key which starts like this may have changed. That only saves the next read a round trip. */
  expect(keyStart: ByteString): void {
    if (this.#byRange.intervals <= MAX_RANGES || this.#expected.size >= MAX_EXPECTED_PREFIXES) return;
    const prefix = logPrefix(keyStart);
    if (this.some(prefix, () => true)) this.#expected.add(prefix);
  }

  /** Reads the next changes, which must be delivered before the next read. */
  read(log: LogReader): Promise<Changes> {
    for (const watch of this.#added) {
      this.#joining.add(watch);
      this.#byRange.insert(watch.request.key, endOf(watch.request), watch);
      if (watch.request.progress) this.#withProgress.add(watch);
      this.expect(watch.request.key);
    }
    this.#added.clear();
    const position = this.#joined.size > 0 ? this.#position : NEVER;
    const late = [...this.#joining].filter(({ nextRevision }) => nextRevision > 0 && nextRevision <= position);
    const since = late.reduce((least, { nextRevision }) => Math.min(least, nextRevision - 1), position);
    if (this.#byRange.intervals <= MAX_RANGES && !log.isPaced) {
      const ranges = this.#byRange.list();
      const [keys, ends] = [ranges.map(({ from }) => from), ranges.map(({ to }) => to as ByteString)];
      return log.byRanges(since, keys, ends);
    }
    const lateByRange = new IntervalTree<RemoteWatch>();
    for (const watch of late) lateByRange.insert(watch.request.key, endOf(watch.request), watch);
    const expected = [...new Set([...this.#expected, ...this.#recent])];
    this.#expected.clear();
    return log.byPrefixes(since, expected, (prefix) =>
      this.#filterOf(prefix, lateByRange.someWithPrefix(prefix, () => true) ? since : position),
    );
  }

  /** Returns the watches that have received events. One whose buffer is full is paused, and leaves the group. */
  deliver({ revision, compacted, covered, events }: Changes): readonly RemoteWatch[] {
    if (this.#joined.size === 0) this.#position = 0;
    for (const watch of this.#position + 1 < compacted ? this.members : this.#joining) {
      if (this.#joined.has(watch)) watch.recordProgress(this.#position);
      if (watch.nextRevision > 0 && watch.nextRevision < compacted) {
        const error = storeErrors.compacted(watch.nextRevision, compacted);
        watch.end(error, error);
      } else watch.onCreated(revision);
    }
    const receivers: RemoteWatch[] = [];
    for (const [watch, inRange] of this.#eventsByWatch(events)) {
      if (buffer(watch, inRange)) receivers.push(watch);
      if (watch.isPaused) this.delete(watch);
    }
    this.#position = Math.max(this.#position, covered, compacted - 1);
    for (const watch of this.#withProgress) watch.recordProgress(covered);
    for (const watch of this.#joining) {
      watch.recordProgress(covered);
      if (watch.nextRevision <= this.#position) continue;
      this.#joining.delete(watch);
      this.#joined.add(watch);
    }
    if (this.#byRange.intervals > MAX_RANGES) {
      const latest = events.map(({ kv }) => logPrefix(kv.key)).reverse();
      this.#recent = [...new Set([...latest, ...this.#recent])].slice(0, RECENT_PREFIXES);
    }
    return receivers;
  }

  #eventsByWatch(events: readonly WatchEvent[]): Map<RemoteWatch, WatchEvent[]> {
    const found = new Map<RemoteWatch, WatchEvent[]>();
    for (const event of events) {
      this.#byRange.stab(event.kv.key, (watch) => {
        const earlier = found.get(watch);
        if (earlier === undefined) found.set(watch, [event]);
        else earlier.push(event);
      });
    }
    return found;
  }

  #filterOf(prefix: ByteString, afterRevision: number): RowFilter | null {
    const starts: ByteString[] = [];
    const hasMany = this.some(prefix, ({ request }) => starts.push(keyStartOf(request)) > MAX_SEARCHING_WATCHES);
    return starts.length === 0 ? null : { prefix, afterRevision, keyStart: hasMany ? "" : starts.reduce(commonStart) };
  }
}

/** Returns what all keys of a range start with. */
function keyStartOf(request: WatchRequest): ByteString {
  const { key, rangeEnd } = request;
  return rangeEnd === prefixEnd(key) ? key : commonStart(key, endOf(request));
}

function commonStart(a: ByteString, b: ByteString): ByteString {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return a.slice(0, length);
}

/** Returns whether the watch wants any of the events. If its buffer fills up, it later reads the remaining ones again. */
function buffer(watch: RemoteWatch, inRange: readonly WatchEvent[]): boolean {
  const { without, prevKv } = watch.request;
  const matching = (prevKv ? withCommittedPrevKvs(inRange) : inRange).filter(({ type }) => !without.includes(type));
  for (const [revision, batch] of Map.groupBy(matching, ({ kv }) => kv.modRevision)) {
    watch.addEvents(revision, prevKv ? batch : batch.map((event) => ({ ...event, prevKv: null })));
    watch.isPaused = watch.isFull;
    if (watch.isPaused) break;
  }
  return matching.length > 0;
}

/** As in etcd, an event's `prevKv` is from the previous revision, even if its transaction put the key and then deleted it. */
function withCommittedPrevKvs(events: readonly WatchEvent[]): readonly WatchEvent[] {
  const isOverwrite = ({ kv, prevKv }: WatchEvent): boolean => prevKv?.modRevision === kv.modRevision;
  if (!events.some(isOverwrite)) return events;
  const committed = new Map<ByteString, WatchEvent["prevKv"]>();
  return events.map((event) => {
    if (isOverwrite(event)) return { ...event, prevKv: committed.get(event.kv.key) ?? null };
    committed.set(event.kv.key, event.prevKv);
    return event;
  });
}
