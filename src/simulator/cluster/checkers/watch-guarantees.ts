/**
 * Checks every watch against the reference history for etcd's watch guarantees:
 *
 * - Ordered: revisions never decrease.
 * - Unique: no event is delivered twice.
 * - Reliable: no event between two delivered events is skipped.
 * - Atomic: the events of a revision arrive in one message or in consecutive fragments.
 * - Resumable: a watch with a start revision receives every event from that revision onwards, and no earlier one.
 * - Bookmarkable: a progress message, or the header of an unfragmented or final events message, guarantees that all
 *   events up to its revision were delivered.
 *
 * It also checks that filters and `prev_kv` are honoured, that no event is delivered before it is committed, and that a
 * compaction cancels a watch only if the watch still needs compacted revisions.
 */
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import type { CommittedChange, HistoryChecker, Violation, WatchMessage, WatchRecord } from "../history.ts";
import { alignedTable, kvText, quoted, rangeText, violation } from "./describe.ts";
import { isInRange, type KeyRange } from "./key-range.ts";
import { isSame, isSameOrNone } from "./key-values.ts";
import { FIRST_REVISION, ReferenceStore } from "./reference-store.ts";

const NAME = "watch guarantees";
/** The number of preceding messages shown in a violation. */
const CONTEXT_MESSAGES = 12;

export const watchGuarantees: HistoryChecker = {
  name: NAME,
  source: "etcd docs, API guarantees: watch APIs",
  check({ watches }, reference) {
    const store = new ReferenceStore(reference);
    for (const watch of watches) {
      const found = new WatchReplay(watch, store).run();
      if (found !== null) return found;
    }
    return null;
  },
};

/** Returns true if the event matches the watch's key range and filters. Ignores the start revision. */
export function isWatched({ type, kv }: WatchEvent, { key, rangeEnd, noPut, noDelete }: WatchRecord): boolean {
  // An empty key means the smallest possible key.
  return !(type === "put" ? noPut : noDelete) && isInRange(kv.key, { key: key === "" ? "\0" : key, rangeEnd });
}

type EventsMessage = Extract<WatchMessage, { type: "events" }>;

/** Replays the messages of a watch and compares them with the events that it should have received. */
class WatchReplay {
  readonly #watch: WatchRecord;
  readonly #store: ReferenceStore;
  readonly #range: KeyRange;
  /** The revision of the next expected event. `#index` is that event's position among the revision's watched events. */
  #revision = 0;
  #index = 0;
  /** The client has been assured that all events up to this revision were delivered. */
  #deliveredUpTo = 0;
  #isCreated = false;
  #isFragmentOpen = false;
  #isCanceled = false;

  constructor(watch: WatchRecord, store: ReferenceStore) {
    this.#watch = watch;
    this.#store = store;
    // An empty key means the smallest possible key.
    this.#range = { key: watch.key === "" ? "\0" : watch.key, rangeEnd: watch.rangeEnd };
  }

  run(): Violation | null {
    for (const [at, message] of this.#watch.messages.entries()) {
      const problem = this.#checkMessage(message);
      if (problem !== null) return this.#report(problem, at);
    }
    return null;
  }

  #checkMessage(message: WatchMessage): string | null {
    if (this.#isCanceled) return `a message of type "${message.type}" came after the watch was canceled`;
    if (message.type === "created") return this.#checkCreated(message.revision, message.timestamp.order);
    if (message.type === "canceled") return this.#checkCanceled(message);
    if (!this.#isCreated) return `a message of type "${message.type}" came before the watch was created`;
    const early = this.#checkCommitted(message.revision, message.timestamp.order);
    if (early !== null) return early;
    if (message.revision < this.#deliveredUpTo) {
      return `not ordered: revision ${message.revision} came after everything up to ${this.#deliveredUpTo} had been delivered`;
    }
    if (message.type === "events") return this.#checkEvents(message);
    if (this.#isFragmentOpen) return "not atomic: progress came between the fragments of a revision";
    return this.#checkBookmark(message.revision, "progress");
  }

  #checkCreated(revision: number, order: number): string | null {
    if (this.#isCreated) return "it was created twice";
    this.#isCreated = true;
    const { startRevision } = this.#watch;
    this.#revision = startRevision > 0 ? startRevision : revision + 1;
    this.#deliveredUpTo = startRevision > 0 ? 0 : revision;
    return this.#checkCommitted(revision, order);
  }

  #checkCommitted(revision: number, order: number): string | null {
    if (revision <= FIRST_REVISION) return null;
    const change = this.#store.change(revision);
    if (change === null) return `revision ${revision} was delivered, but the log ends at ${this.#store.revision}`;
    return change.committed.order > order ? `revision ${revision} was delivered before it was committed` : null;
  }

  #checkEvents(message: EventsMessage): string | null {
    if (message.events.length === 0) return "an events message has no events";
    for (const event of message.events) {
      const problem = this.#checkEvent(event, message);
      if (problem !== null) return problem;
    }
    this.#isFragmentOpen = message.fragment;
    if (message.fragment) return null;
    if (this.#index > 0 && this.#watchedEventAt(this.#revision, this.#index) !== null) {
      return `not atomic: the message has only the first ${this.#index} events of revision ${this.#revision}`;
    }
    return this.#checkBookmark(message.revision, "the message's header");
  }

  #checkEvent(event: WatchEvent, message: EventsMessage): string | null {
    const { kv } = event;
    const { modRevision } = kv;
    const { startRevision, noPut, noDelete } = this.#watch;
    if (modRevision > message.revision) return `${eventText(event)} is newer than the header, ${message.revision}`;
    if (modRevision < startRevision) return `not resumable: ${eventText(event)} is from before the watch's start`;
    const change = this.#store.change(modRevision);
    if (change === null) return `${eventText(event)} was delivered, but there is no revision ${modRevision}`;
    const index = change.events.findIndex((other) => isSameEvent(other, event));
    if (index < 0) return `${eventText(event)} was delivered, but revision ${modRevision} is ${eventTexts(change)}`;
    if (!isInRange(kv.key, this.#range))
      return `${eventText(event)} was delivered, but is outside of the watch's range`;
    if (event.type === "put" ? noPut : noDelete) return `${eventText(event)} was delivered, but is filtered out`;
    const previous = this.#checkPrevious(event, change.events[index] as WatchEvent, message);
    if (previous !== null) return previous;
    return this.#checkIsNext(event);
  }

  /** Checks that the event is the next expected one, and advances past it. */
  #checkIsNext(event: WatchEvent): string | null {
    const { modRevision } = event.kv;
    if (modRevision < this.#revision || (modRevision === this.#revision && this.#wasDelivered(event))) {
      return modRevision === this.#lastDeliveredRevision()
        ? `not unique: ${eventText(event)} was delivered a second time`
        : `not ordered: ${eventText(event)} was delivered after later ones`;
    }
    let next = this.#watchedEventAt(this.#revision, this.#index);
    while (next === null && this.#revision < modRevision) {
      this.#revision += 1;
      this.#index = 0;
      next = this.#watchedEventAt(this.#revision, 0);
    }
    if (next === null || !isSameEvent(next, event)) {
      const missing = next === null ? "" : eventText(next);
      return `a gap: ${eventText(event)} was delivered, but ${missing} was not`;
    }
    this.#index += 1;
    return null;
  }

  /** Returns true if the event is among those already delivered for the current revision. */
  #wasDelivered(event: WatchEvent): boolean {
    const events = this.#store.change(this.#revision)?.events.filter((other) => this.#isWatched(other)) ?? [];
    return events.slice(0, this.#index).some((delivered) => isSameEvent(delivered, event));
  }

  #lastDeliveredRevision(): number {
    return this.#index > 0 ? this.#revision : this.#deliveredUpTo;
  }

  #checkPrevious(event: WatchEvent, reference: WatchEvent, { timestamp }: EventsMessage): string | null {
    const { prevKv } = event;
    if (prevKv === null && reference.prevKv === null) return null;
    if (!this.#watch.prevKv) {
      return prevKv === null
        ? null
        : `${eventText(event)} was delivered with its previous version, which was not requested`;
    }
    if (isSameOrNone(prevKv, reference.prevKv)) return null;
    const actualText =
      prevKv === null ? "without a previous version" : `with ${kvText(prevKv)} as the previous version`;
    // The previous version of a change at or below the compacted revision may have been discarded.
    const isCompacted = this.#store.compactedBy(timestamp.order) >= event.kv.modRevision;
    if (prevKv === null && isCompacted) return null;
    const expectedText = reference.prevKv === null ? "there was none" : `it was ${kvText(reference.prevKv)}`;
    return `${eventText(event)} was delivered ${actualText}, but ${expectedText}`;
  }

  /** Checks that all events up to `revision` were delivered, as the message claims. */
  #checkBookmark(revision: number, source: string): string | null {
    for (; this.#revision <= revision; this.#revision += 1) {
      const missing = this.#watchedEventAt(this.#revision, this.#index);
      if (missing !== null)
        return `not bookmarkable: ${source} reports ${revision}, but ${eventText(missing)} was not delivered`;
      this.#index = 0;
    }
    this.#deliveredUpTo = Math.max(this.#deliveredUpTo, revision);
    return null;
  }

  #checkCanceled(message: Extract<WatchMessage, { type: "canceled" }>): string | null {
    this.#isCanceled = true;
    const { compactRevision, timestamp } = message;
    if (compactRevision <= 0) return null;
    const compacted = this.#store.compactedBy(timestamp.order);
    if (compactRevision > compacted) {
      const actual = compacted < 0 ? "nothing was" : `only ${compacted} was`;
      return `it was canceled because ${compactRevision} is compacted, but ${actual}`;
    }
    if (this.#isCreated && this.#revision >= compactRevision) {
      return (
        `it was canceled because of the compaction to ${compactRevision}, ` +
        `but needs nothing that is older than ${this.#revision}`
      );
    }
    return null;
  }

  /** Returns the event at index `at` among the watched events of `revision`, or null if there is none. */
  #watchedEventAt(revision: number, at: number): WatchEvent | null {
    let left = at;
    for (const event of this.#store.change(revision)?.events ?? []) {
      if (!this.#isWatched(event)) continue;
      if (left === 0) return event;
      left -= 1;
    }
    return null;
  }

  #isWatched(event: WatchEvent): boolean {
    return isWatched(event, this.#watch);
  }

  #report(problem: string, at: number): Violation {
    const { client, member, startRevision, prevKv, noPut, noDelete, messages } = this.#watch;
    const flags = [prevKv && "previous versions", noPut && "no puts", noDelete && "no deletes"].filter(Boolean);
    const from = startRevision > 0 ? `from revision ${startRevision}` : "from its creation";
    const options = flags.length > 0 ? ` (${flags.join(", ")})` : "";
    const description = `the watch of client ${client} at member ${member} on ${rangeText(this.#watch)} ${from}${options}`;
    const first = Math.max(0, at - CONTEXT_MESSAGES);
    const table = alignedTable(messages.slice(first, at + 1).map(messageRow));
    const before = first === 0 ? [] : [`(${first} messages before)`];
    return violation(NAME, `${description}: ${problem}`, [...before, ...table]);
  }
}

function isSameEvent(a: WatchEvent, b: WatchEvent): boolean {
  if (a.type !== b.type || a.kv.key !== b.kv.key) return false;
  return a.type === "put" ? isSame(a.kv, b.kv) : a.kv.modRevision === b.kv.modRevision;
}

function messageRow(message: WatchMessage): string[] {
  const when = `${message.timestamp.at} ms`;
  const header = `revision ${message.revision}`;
  switch (message.type) {
    case "created":
    case "progress":
      return [when, message.type, header, ""];
    case "events":
      return [when, message.fragment ? "fragment" : "events", header, message.events.map(eventText).join(", ")];
    case "canceled":
      return [when, "canceled", header, `compacted ${message.compactRevision}: ${message.reason}`];
  }
}

function eventText({ type, kv }: WatchEvent): string {
  const at = (key: ByteString): string => `${quoted(key)}@${kv.modRevision}`;
  return type === "put" ? `put ${at(kv.key)} ${quoted(kv.value)}` : `delete ${at(kv.key)}`;
}

function eventTexts({ events }: CommittedChange): string {
  return events.map(eventText).join(", ");
}
