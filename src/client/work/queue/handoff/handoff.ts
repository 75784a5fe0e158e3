/**
 * Direct handoff: a sender claims its message for a waiting consumer, so the handler starts after one commit, not two.
 * This file is the sender's side and `inbox.ts` the consumer's. `docs/internals/work.md` describes the protocol.
 */

import { outsideTrace } from "../../../../shared/tracing/context.ts";
import type { ByteString, Compare, KeyValue, LeaseId, RequestOp } from "../../../../shared/wire/kv.ts";
import type { Store } from "../../../connection/store.ts";
import { comparison, isAbsent, prefixRange, putOp } from "../../../kv/requests.ts";
import { isRefusal } from "../../../session/errors.ts";
import type { IdlePartitions } from "../fleet/partitions.ts";
import { PREFETCHED } from "../store/attempt-count.ts";
import { isHidden, type Layout, messageIdOf } from "../store/layout.ts";

/** How long an offer stays valid. It bounds the time during which a crashed consumer can still be handed a message. */
export const OFFER_MS = 250;
/** Offers cost writes and watches, so they start only after this many single messages in quick succession. */
const MIN_STREAK = 5;
/** Messages at random intervals sometimes coincide. Each such message shortens a streak, which is at most this long. */
const MAX_STREAK = 16;
/** A slow flow has short streaks by chance. After one without a handoff, this length is needed for `CAUTION_MS`. */
const CAUTIOUS_STREAK = 14;
const CAUTION_MS = 30_000;
/** During that time, a message after a longer gap shortens the streak. */
const CAUTIOUS_GAP_MS = 125;
/** Limits the size of a handed-off message, because it is written twice. */
const MAX_HANDOFF_BYTES = 16_384;

/** Senders ignore an offer without the leading zero, because its consumer would not count the attempt. */
export function encodeOffer({ revision, partitions }: IdlePartitions): ByteString {
  return `0${revision} ${partitions.join(" ")}`;
}

/** Detects a steady flow of mostly single messages. */
export class Streak {
  #length = 0;
  #lastAt = Number.NEGATIVE_INFINITY;
  #hasHandedOff = false;
  #cautiousUntil = Number.NEGATIVE_INFINITY;

  recordHandoff(): void {
    this.#hasHandedOff = true;
    this.#cautiousUntil = Number.NEGATIVE_INFINITY;
  }

  record(now: number, isSingle: boolean): void {
    const gapMs = now - this.#lastAt;
    const isSlow = now < this.#cautiousUntil && gapMs > CAUTIOUS_GAP_MS;
    const length = gapMs < OFFER_MS ? this.#length + (isSingle && !isSlow ? 1 : -1) : 1;
    this.#length = Math.max(1, Math.min(MAX_STREAK, length));
    this.#lastAt = now;
  }

  isActive(now: number): boolean {
    const needed = now < this.#cautiousUntil ? CAUTIOUS_STREAK : MIN_STREAK;
    return this.#length >= needed && now - this.#lastAt < OFFER_MS;
  }

  /**
   * Calls `stop` after the streak has ended or the store has switched to another member. Returns a function that
   * cancels the call.
   */
  onEnd(store: Store, stop: () => void): () => void {
    const route = store.preferLeader?.();
    this.#hasHandedOff = false;
    const check = (): void => {
      const now = store.clock.now();
      if (!this.isActive(now) && !this.#hasHandedOff) this.#cautiousUntil = now + CAUTION_MS;
      if (!this.isActive(now) || store.preferLeader?.() !== route) return stop();
      timer = store.clock.after(OFFER_MS, check);
    };
    let timer = store.clock.after(OFFER_MS, check);
    return () => timer.cancel();
  }
}

/** A new message that any consumer may claim at once. */
export interface ReadyMessage {
  readonly partition: number;
  readonly key: ByteString;
  readonly value: ByteString;
}

/** A consumer, and the conditions under which a message may be claimed for it. */
interface Recipient {
  readonly consumer: ByteString;
  readonly lease: LeaseId;
  readonly compare: readonly Compare[];
}

interface Offer extends Recipient {
  readonly expiresAt: number;
  isUsed: boolean;
}

function isOpen(offer: Offer | undefined, now: number): offer is Offer {
  return offer !== undefined && !offer.isUsed && now < offer.expiresAt;
}

/** Returns comparisons that hold if the queue is not paused and no other message is waiting for the consumer. */
export function idleConditions(layout: Layout, { revision, partitions }: IdlePartitions): readonly Compare[] {
  const compare = [isAbsent(layout.paused)];
  // One comparison covers adjacent partitions.
  for (const first of partitions.filter((partition) => !partitions.includes(partition - 1))) {
    let end = first + 1;
    while (partitions.includes(end)) end++;
    compare.push(comparison(layout.wake(first), { modRevision: revision + 1 }, "<", layout.wake(end)));
  }
  return compare;
}

/** Returns an operation that claims the message and applies `extraOps` or, if a condition fails, puts the wake-up key. */
export function handoffOp(
  layout: Layout,
  { partition, key }: ReadyMessage,
  { consumer, lease, compare }: Recipient,
  extraOps: readonly RequestOp[],
): RequestOp {
  const success = [putOp(layout.claim(partition, messageIdOf(key)), consumer, lease), ...extraOps];
  // A wake-up can name only the messages of a visible partition.
  const failure = [putOp(layout.wake(partition), isHidden(partition) ? "" : key.slice(layout.ready(partition).length))];
  return { type: "txn", request: { compare, success, failure } };
}

export class Handoff {
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #streak = new Streak();
  /** The latest offer for each partition. */
  readonly #offers = new Map<number, Offer>();
  #isWatching = false;
  #isDisabled = false;

  constructor(store: Store, layout: Layout) {
    this.#store = store;
    this.#layout = layout;
  }

  /**
   * Returns the partition for a message that may go to any. It is `next`, unless that partition's consumer has just been
   * handed a message and another consumer is waiting. A consumer without a recent offer therefore keeps its share.
   */
  redirect(next: number, competing: number): number {
    const offer = this.#offers.get(next);
    if (offer === undefined || !offer.isUsed) return next;
    const now = this.#store.clock.now();
    if (now >= offer.expiresAt || !this.#canServe(competing, now)) return next;
    // The oldest offer is chosen, so that it is renewed before it expires.
    let [chosen, earliest] = [next, Number.POSITIVE_INFINITY];
    for (const [partition, other] of this.#offers) {
      if (isOpen(other, now) && other.expiresAt < earliest) [chosen, earliest] = [partition, other.expiresAt];
    }
    return chosen;
  }

  /**
   * Returns an operation that hands the new message to a consumer or, if the offer no longer holds, puts the
   * wake-up key. Returns null if handoffs are disabled, single messages are not being sent steadily, the partition has
   * no valid offer, or the message is too large.
   * @param competing the number of this client's concurrent sends, including this one
   */
  operation(message: ReadyMessage, competing: number): RequestOp | null {
    const { partition, key, value } = message;
    if (this.#isDisabled) return null;
    const now = this.#store.clock.now();
    const isSingle = this.#canServe(competing, now);
    this.#streak.record(now, isSingle);
    if (!this.#streak.isActive(now)) return null;
    if (!this.#isWatching) void outsideTrace(() => this.#watch());
    const offer = this.#offers.get(partition);
    if (!isSingle || !isOpen(offer, now) || value.length > MAX_HANDOFF_BYTES) return null;
    offer.isUsed = true;
    this.#streak.recordHandoff();
    const layout = this.#layout;
    const messageId = messageIdOf(key);
    const name = key.slice(layout.ready(partition).length);
    return handoffOp(layout, message, offer, [
      putOp(layout.attempts(messageId), PREFETCHED),
      putOp(layout.inbox(offer.consumer), `${partition} ${name} ${value}`, offer.lease),
    ]);
  }

  /** Unless each of several sends finds a waiting consumer, they go through the queue, which orders them by priority. */
  #canServe(sends: number, now: number): boolean {
    if (sends <= 1) return true;
    if (sends > this.#offers.size) return false;
    return (
      sends <=
      new Set([...this.#offers.values()].filter((offer) => isOpen(offer, now)).map(({ consumer }) => consumer)).size
    );
  }

  /** Turns off handoffs. Used when the sender lacks permission to attach keys to its consumers' leases. */
  disable(): void {
    this.#isDisabled = true;
  }

  /**
   * Watches the consumers' offers. It starts at the current revision, because the age of an existing offer is unknown.
   */
  async #watch(): Promise<void> {
    const store = this.#store;
    const stop = new AbortController();
    const cancel = this.#streak.onEnd(store, () => stop.abort());
    this.#isWatching = true;
    try {
      const range = prefixRange(this.#layout.offers);
      const request = { ...range, startRevision: 0, prevKv: false, without: ["delete"], progress: false } as const;
      for await (const { events } of store.watch(
        { ...request, toleratesDelay: true },
        { signal: stop.signal, background: true },
      )) {
        for (const { kv } of events) this.#add(kv);
      }
    } catch (error) {
      if (isRefusal(error)) this.disable();
    } finally {
      cancel();
      this.#offers.clear();
      this.#isWatching = false;
    }
  }

  #add(kv: KeyValue): void {
    if (kv.lease === 0n || !/^0\d{1,15}( \d\d?){1,32}$/.test(kv.value)) return;
    const layout = this.#layout;
    const [revision = 0, ...partitions] = kv.value.split(" ").map(Number);
    const consumer = kv.key.slice(layout.offers.length);
    const compare = [
      comparison(kv.key, { modRevision: kv.modRevision }),
      isAbsent(layout.inbox(consumer)),
      ...idleConditions(layout, { revision, partitions }),
    ];
    const offer = { consumer, lease: kv.lease, compare, expiresAt: this.#store.clock.now() + OFFER_MS, isUsed: false };
    for (const partition of partitions) if (partition < layout.partitions) this.#offers.set(partition, offer);
  }
}
