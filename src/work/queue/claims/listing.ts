/** The unclaimed messages and message groups that a scan has found, and the order in which to claim them. Does no I/O. */
import type { Random } from "../../../environment.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { type Layout, messageIdOf, visiblePartition } from "../../storage/layout.ts";
import type { Arrival } from "../fleet/partitions.ts";
import type { Candidate, MessageCandidate } from "./claimer.ts";

interface Page {
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
}

/** The keys that a scan has read from one partition. */
export interface PartitionKeys {
  readonly claims: Page;
  readonly markers: Page;
  /** One page for each of `Layout.withHidden`. */
  readonly ready: readonly Page[];
}

/** The unclaimed work among the `PartitionKeys` of one partition. */
export interface Found {
  readonly partition: number;
  readonly messages: readonly MessageCandidate[];
  readonly groups: readonly Candidate[];
  /** The most urgent priority that unlisted messages may have, or null if the messages were listed to their end. */
  readonly cutoff: string | null;
  /** Whether the partition has no other unclaimed work. */
  readonly isComplete: boolean;
}

/** @param isFromStart whether all pages start at the first key of their kind */
export function findUnclaimed(layout: Layout, partition: number, keys: PartitionKeys, isFromStart: boolean): Found {
  const claims = new Set(namesOf(keys.claims, layout.claims(partition)));
  const pages = layout.withHidden(partition).map((listed, at) => ({ listed, kvs: [], more: false, ...keys.ready[at] }));
  const messages = pages.flatMap(({ listed, kvs }) => unclaimedMessages(layout, listed, kvs, claims));
  const groups = namesOf(keys.markers, layout.groupMarkers(partition))
    .filter((groupKey) => !claims.has(`@${groupKey}`))
    .map((groupKey) => ({ type: "group", partition, groupKey }) as const);
  const from = layout.ready(partition).length;
  const [cutoff = null] = pages.flatMap(({ kvs, more }) => (more ? [kvs.at(-1)?.key[from] ?? ""] : [])).sort();
  return { partition, messages, groups, cutoff, isComplete: isFromStart && cutoff === null && !keys.markers.more };
}

/** Returns the candidates among adjacent keys of a partition. */
export function unclaimedMessages(
  layout: Layout,
  partition: number,
  kvs: readonly KeyValue[],
  claimedIds: ReadonlySet<ByteString>,
): MessageCandidate[] {
  const from = layout.ready(partition).length;
  const messages: MessageCandidate[] = [];
  for (let position = 0; position < kvs.length; position++) {
    const kv = kvs[position] as KeyValue;
    if (claimedIds.size > 0 && claimedIds.has(messageIdOf(kv.key))) continue;
    messages.push({ type: "message", partition, kv, order: kv.key.slice(from), position });
  }
  return messages;
}

export class Listing {
  /** In reverse delivery order, so that `pop` returns the next message. */
  readonly #messages: MessageCandidate[];
  readonly #groups: Candidate[];
  /** The number of candidates that remain of each partition that was listed completely. */
  readonly #remaining = new Map<number, number>();

  constructor(found: readonly Found[] = []) {
    this.#messages = found.flatMap(({ messages }) => messages).sort(byDescendingOrder);
    this.#groups = found.flatMap(({ groups }) => groups);
    for (const { partition, messages, groups, cutoff, isComplete } of found) {
      if (isComplete) this.#remaining.set(partition, messages.length + groups.length);
      // Unlisted messages may have this priority, so lower priorities have to wait for the next scan.
      if (cutoff !== null) this.#dropLessUrgent(cutoff);
    }
  }

  /** Returns a listing of the messages that wake-ups have announced. */
  static ofArrivals(layout: Layout, arrivals: readonly Arrival[]): Listing {
    const listing = new Listing();
    for (const { partition, name, revision } of arrivals) {
      const kv = { key: `${layout.ready(partition)}${name}`, createRevision: revision };
      listing.#messages.push({ type: "message", partition, kv, order: name, position: Number.NaN });
    }
    listing.#messages.sort(byDescendingOrder);
    return listing;
  }

  get size(): number {
    return this.#messages.length + this.#groups.length;
  }

  /** Returns the lowest priority among the next `want` messages, or NaN if there is no message. */
  priorityWithin(want: number): number {
    return Number((this.#messages.at(-want) ?? this.#messages[0])?.order[0]);
  }

  /** Drops up to `skip` of the next messages, but leaves at least `want` messages of the highest listed priority. */
  skipHead(skip: number, want: number): void {
    const messages = this.#messages;
    const priority = messages.at(-1)?.order[0];
    const spare = messages.length - messages.findIndex(({ order }) => order[0] === priority) - want;
    if (spare > 0) messages.length -= skip % (spare + 1);
  }

  /**
   * Adds the messages of other partitions that are more urgent than `priority`. Drops the less urgent messages, because
   * those partitions were not searched for messages that rank before them.
   */
  addUrgent(urgent: readonly MessageCandidate[], priority: number): void {
    this.#dropLessUrgent(`${priority}`);
    this.#messages.push(...urgent);
    if (urgent.length > 0) this.#messages.sort(byDescendingOrder);
  }

  /**
   * Removes and returns up to `want` candidates, half messages and half groups if there are enough of both. Messages
   * are taken by priority, then by age. Groups are taken at random, so that none starves.
   */
  take(want: number, random: Random): readonly Candidate[] {
    const [messages, groups] = [this.#messages, this.#groups];
    // Round at random, so that a consumer that claims one candidate at a time does not always choose the same type.
    const half = Math.floor((want + (random.uint32() & 1)) / 2);
    const groupCount = Math.min(groups.length, Math.max(half, want - messages.length));
    const chosen: Candidate[] = [];
    while (chosen.length < groupCount) chosen.push(...groups.splice(random.uint32() % groups.length, 1));
    chosen.push(...messages.splice(Math.max(0, messages.length - (want - groupCount))).reverse());
    for (const candidate of chosen) {
      const partition = visiblePartition(candidate.partition);
      const remaining = this.#remaining.get(partition);
      if (remaining !== undefined) this.#remaining.set(partition, remaining - 1);
    }
    return chosen;
  }

  /** Returns, once each, the partitions that were listed completely and whose candidates have all been taken. */
  takeFinished(): readonly number[] {
    const finished = [...this.#remaining].flatMap(([partition, remaining]) => (remaining === 0 ? [partition] : []));
    for (const partition of finished) this.#remaining.delete(partition);
    return finished;
  }

  #dropLessUrgent(priority: string): void {
    this.#messages.splice(0, this.#messages.findLastIndex(({ order }) => order.charAt(0) > priority) + 1);
  }
}

function byDescendingOrder(a: MessageCandidate, b: MessageCandidate): number {
  return a.order < b.order ? 1 : -1;
}

function namesOf({ kvs }: Page, prefix: ByteString): readonly ByteString[] {
  return kvs.map(({ key }) => key.slice(prefix.length));
}
