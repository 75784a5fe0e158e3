/**
 * The interests of one client: those that its watches and subscribers need, and those that the server has. Does no I/O.
 *
 * An interest that is no longer needed stays registered until it causes a notification, so a watch that comes and goes
 * costs no statement while nothing is written.
 *
 * An update leaves dead rows, which every routed write passes over while an old snapshot is open. A client that keeps
 * starting watches of single tasks, as each request and stream does, therefore registers those keys of all tasks instead.
 */

import type { WatchRequest } from "../../../client/connection/store.ts";
import { prefixEnd } from "../../../client/kv/requests.ts";
import type { Clock } from "../../../environment.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { KEY_PATTERNS } from "../../../work/storage/key-patterns.ts";
import { logPrefix } from "./log-reader.ts";
import { endOf } from "./wire.ts";

/** The writes of other keys are broadcast, so their watches need no interest. */
const ROUTED_KEYS = KEY_PATTERNS.routed;
/** A writer tests each interest in its prefixes, so a client with more in one prefix registers the whole of it. */
const MAX_PER_PREFIX = 32;
/** A series of watches ends after this long without a new one. Only its first few are registered one by one. */
const SERIES = { gapMs: 60_000, narrow: 4 } as const;

/** Selects the log rows of `prefix` that have a key from `start` to `end`, and contain `needle`. The empty prefix stands for all. */
export type Interest = Readonly<Record<"prefix" | "start" | "end" | "needle", ByteString>>;

/** Returns null if no routed write can concern the watch. */
export function interestOf(request: Pick<WatchRequest, "key" | "rangeEnd">, needle = ""): Interest | null {
  const [start, end, prefix] = [request.key, endOf(request), logPrefix(request.key)];
  if (end <= ROUTED_KEYS || start >= prefixEnd(ROUTED_KEYS)) return null;
  const isNarrow = request.rangeEnd === "" || (prefix.indexOf("//") === prefix.length - 3 && end <= prefixEnd(prefix));
  return { prefix: isNarrow ? prefix : "", start, end, needle };
}

/** The new interests of each prefix that has changed. */
export type Update = ReadonlyMap<ByteString, readonly Interest[]>;

/** Watches of one kind of key, each for a single task. */
interface Series {
  /** Covers those keys of all tasks. */
  readonly wide: Interest;
  length: number;
  endsAt: number;
}

export class Interests {
  readonly #clock: Pick<Clock, "now">;
  readonly #needed = new Map<ByteString, Set<Interest>>();
  /** The server has these, also during an update. */
  readonly #registered = new Map<ByteString, readonly Interest[]>();
  /** The prefixes for the next update. */
  readonly #due = new Set<ByteString>();
  /** The prefixes that may have needless interests. */
  readonly #stale = new Set<ByteString>();
  /** By prefix, in the order in which they end. */
  readonly #series = new Map<ByteString, Series>();

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  get isDue(): boolean {
    return this.#due.size > 0;
  }

  add(interest: Interest): void {
    const { prefix } = interest;
    this.#needed.set(prefix, (this.#needed.get(prefix) ?? new Set()).add(interest));
    this.#extendSeries(interest);
    if (!this.isRegistered(interest)) this.#due.add(prefix);
  }

  remove(interest: Interest): void {
    const { prefix } = interest;
    const needed = this.#needed.get(prefix);
    if (needed?.delete(interest) !== true) return;
    if (needed.size === 0) this.#needed.delete(prefix);
    this.#stale.add(prefix);
  }

  isRegistered(interest: Interest): boolean {
    return covers(this.#registered.get(interest.prefix) ?? [], interest);
  }

  /** Records that another client has sent a notification for this prefix. */
  onNotified(prefix: ByteString): void {
    this.#endOldSeries();
    for (const each of [prefix, ""]) if (this.#stale.has(each)) this.#due.add(each);
  }

  /** Returns what the server must be told. Once it has that, call `confirm`. */
  takeUpdate(): Update {
    const update = new Map<ByteString, readonly Interest[]>();
    for (const prefix of this.#due) {
      const [wanted, earlier] = [this.#wanted(prefix), this.#registered.get(prefix) ?? []];
      const kept = wanted.filter((interest) => covers(earlier, interest));
      this.#stale.delete(prefix);
      if (kept.length === wanted.length && earlier.every((interest) => covers(wanted, interest))) continue;
      this.#registered.set(prefix, kept);
      update.set(prefix, wanted);
    }
    this.#due.clear();
    return update;
  }

  /** Returns whether an interest is new, and so may have missed writes. */
  confirm(update: Update): boolean {
    let hasNew = false;
    for (const [prefix, interests] of update) {
      hasNew ||= interests.length > (this.#registered.get(prefix)?.length ?? 0);
      if (interests.length === 0) this.#registered.delete(prefix);
      else this.#registered.set(prefix, interests);
    }
    return hasNew;
  }

  /** Records that the server has none. */
  reset(): void {
    for (const each of [this.#registered, this.#stale, this.#due, this.#series]) each.clear();
    for (const prefix of this.#needed.keys()) this.#due.add(prefix);
  }

  #extendSeries({ prefix, start }: Interest): void {
    const [keys] = KEY_PATTERNS.ofOneTask.exec(start) ?? [];
    if (keys === undefined || prefix !== logPrefix(keys)) return;
    this.#endOldSeries();
    const wide = { prefix, start: keys, end: prefixEnd(keys), needle: "" };
    const series = this.#series.get(prefix) ?? { wide, length: 0, endsAt: 0 };
    series.length++;
    series.endsAt = this.#clock.now() + SERIES.gapMs;
    this.#series.delete(prefix);
    this.#series.set(prefix, series);
  }

  #endOldSeries(): void {
    for (const [prefix, { endsAt }] of this.#series) {
      if (this.#clock.now() < endsAt) return;
      this.#series.delete(prefix);
      this.#stale.add(prefix);
    }
  }

  #wanted(prefix: ByteString): readonly Interest[] {
    const series = this.#series.get(prefix);
    const wanted = series !== undefined && series.length > SERIES.narrow ? [series.wide] : [];
    for (const interest of this.#needed.get(prefix) ?? []) {
      if (covers(wanted, interest) || wanted.push(interest) <= MAX_PER_PREFIX) continue;
      return [{ prefix, start: "", end: prefixEnd(ROUTED_KEYS), needle: "" }];
    }
    return wanted;
  }
}

function covers(interests: readonly Interest[], { start, end, needle }: Interest): boolean {
  // No routed key is beyond this.
  const last = end < prefixEnd(ROUTED_KEYS) ? end : prefixEnd(ROUTED_KEYS);
  return interests.some((each) => each.start <= start && each.end >= last && [needle, ""].includes(each.needle));
}
