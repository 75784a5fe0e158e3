/**
 * A consumer's view of all consumers of its queue, which have a key under `u/`, and of its rank among them.
 *
 *     by key (rendezvous hashing) ──▶ the owners of partitions and tickets, and who resumes, releases or trims a task
 *     by owned partitions (`roster.ts`) ──▶ the deputies, and the tiers that they call
 *     by the hash of the `u/` key ──▶ in a large fleet, the admitters of tasks with keys; the others are in reserve
 *
 * A task worker always watches `u/`. A queue's consumer reads it with each scan until it is first idle or in a large fleet.
 * Ranks are hints, on which consumers may briefly disagree. `delays.ts` turns them into delays.
 */

import { clusterGeneration } from "../../../client/connection/cluster-change.ts";
import type { Store } from "../../../client/connection/store.ts";
import { prefixRange } from "../../../client/kv/requests.ts";
import { type RangeReader, scanAndWatch, type WatchPosition } from "../../../client/kv/scan-and-watch.ts";
import { murmur3 } from "../../../client/placement/murmur3.ts";
import { MAX_WEIGHT, type Placement, type PlacementNode } from "../../../client/placement/placement.ts";
import { rendezvous } from "../../../client/placement/rendezvous.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { Layout } from "../../storage/layout.ts";
import { DELAYS, type Duty } from "./delays.ts";
import { Roster } from "./roster.ts";

export const ADMITTERS = 4;
/** The polls of the reserve detect that all admitters have failed, so a smaller one would take too long. */
const MIN_RESERVE = 4;

/** A task type's record, and the keys of the registrations that came before a worker's own. */
export interface Registry {
  readonly record: KeyValue | undefined;
  readonly keys: readonly ByteString[];
  readonly revision: number;
}

/** What a consumer's registration has read, which saves it a request for each part. */
export interface SeenAtRegistration {
  /** The keys under `u/`. */
  readonly consumers: readonly KeyValue[];
  /** The pause key, and those of `roster.ts`. */
  readonly controlKeys: readonly KeyValue[];
  /** Both lists have all changes up to this revision. */
  readonly revision: number;
  /** Only a client's first worker of a task type reads it. */
  readonly registry: Registry | undefined;
}

/** @param seen given only after a registration whose response has arrived */
type Listener = (now: number, seen?: SeenAtRegistration) => void;

export class FleetView {
  readonly roster: Roster = new Roster();
  /** The ID of the latest registration, which changes with the session. Empty before the first. */
  consumerId: ByteString = "";
  /** Their weights are their prefetch counts. */
  members: readonly PlacementNode[] = [];
  /** Whether `watch` keeps the view current, so that scans need not read the consumers. */
  isWatched = false;
  /** Increases whenever consumers leave. The claims of a crashed one expire together with its key. */
  departures = 0;
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #listeners: Listener[] = [];
  /** Restarts the watch from a listing. Undefined unless `watch` is in progress. */
  #watchFrom: ((consumers: readonly KeyValue[], revision: number) => void) | undefined;
  #placement: Placement | undefined;
  #admitterIndex: number | undefined;

  constructor(store: Store, layout: Layout) {
    this.#store = store;
    this.#layout = layout;
  }

  /** Calls `listener` after each registration of this consumer, and after each later change of the members. */
  onChange(listener: Listener): void {
    this.#listeners.push(listener);
  }

  /** Watches once the consumer has registered. Resolves when `signal` is aborted, or the watch finds the store closed. */
  async watch(signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let current: AbortController | undefined;
    this.isWatched = true;
    this.#watchFrom = (consumers, revision): void => {
      current?.abort();
      const own = (current = new AbortController());
      this.#follow(consumers, revision, own.signal).then(() => own === current && resolve(), reject);
    };
    signal.addEventListener("abort", () => resolve(), { once: true });
    if (this.consumerId !== "") this.#watchFrom([], 0);
    try {
      await promise;
    } finally {
      this.#watchFrom = undefined;
      current?.abort(signal.reason);
    }
  }

  /** @param seen undefined if the response was lost */
  onRegistered(consumerId: ByteString, seen: SeenAtRegistration | undefined): void {
    this.consumerId = consumerId;
    if (seen !== undefined) this.members = this.#parse(seen.consumers);
    this.#watchFrom?.(seen?.consumers ?? [], seen?.revision ?? 0);
    this.#notify(seen);
  }

  /** Takes the keys under `u/` that a scan has read. */
  onScanned(consumers: readonly KeyValue[]): void {
    if (!this.isWatched) this.#update(consumers);
  }

  /** Whether these keys under `u/` describe the known members. */
  matches(consumers: readonly KeyValue[]): boolean {
    const { members } = this;
    if (consumers.length !== members.length) return false;
    return this.#parse(consumers).every(
      ({ id, weight }, at) => id === members[at]?.id && weight === members[at].weight,
    );
  }

  get isAlone(): boolean {
    return this.members.every(({ id }) => id === this.consumerId);
  }

  /** How many consumers have a lower ID. An ID starts with its session's, so clients have the same order in all queues. */
  get position(): number {
    return this.members.filter(({ id }) => id < this.consumerId).length;
  }

  ownerOf(partition: number): ByteString {
    return this.#placed().locate(`${partition}`)?.id ?? this.consumerId;
  }

  /** Returns how many other consumers rank before this one for `key`, or 0 until it has registered. */
  rankFor(key: string): number {
    if (this.consumerId === "") return 0;
    let rank = 0;
    for (const { id } of this.#placed().preference(key)) {
      if (id === this.consumerId) break;
      rank += 1;
    }
    return rank;
  }

  get isInReserve(): boolean {
    return this.#hasReserve && this.#indexAmongAdmitters() >= ADMITTERS;
  }

  admissionRankFor(limitKey: ByteString): number {
    if (!this.#hasReserve) return this.rankFor(limitKey);
    const index = this.#indexAmongAdmitters();
    return index >= ADMITTERS ? index : (index + murmur3(limitKey, 0)) % ADMITTERS;
  }

  /** Returns how long this consumer leaves a duty to others. For stealing, see `Roster.graceMs`. */
  delayFor(duty: Exclude<Duty, "steal">, key: string): number {
    return DELAYS[duty](duty === "admit" ? this.admissionRankFor(key) : this.rankFor(key));
  }

  get #hasReserve(): boolean {
    return this.members.length >= ADMITTERS + MIN_RESERVE;
  }

  /** The hash includes the type, so the same processes do not admit for all types. A worker without a key comes last. */
  #indexAmongAdmitters(): number {
    if (this.#admitterIndex !== undefined) return this.#admitterIndex;
    const scores = new Map(this.members.map(({ id }) => [id, murmur3(this.#layout.consumer(id), 0)]));
    const own = scores.get(this.consumerId) ?? Number.POSITIVE_INFINITY;
    return (this.#admitterIndex = [...scores.values()].filter((score) => score < own).length);
  }

  #placed(): Placement {
    return (this.#placement ??= rendezvous(this.members));
  }

  /** Applies the changes after `revision` to `consumers`. If it is 0, they are listed first. */
  #follow(consumers: readonly KeyValue[], revision: number, signal: AbortSignal): Promise<void> {
    const kvs = new Map(consumers.map((kv) => [kv.key, kv]));
    const position: WatchPosition = { revision, generation: clusterGeneration(this.#store) };
    let isPending = false;
    const apply = (): void => {
      isPending = false;
      if (!signal.aborted && position.revision > 0) this.#update([...kvs.values()]);
    };
    const reader: RangeReader = {
      onReset: () => kvs.clear(),
      onEvent: ({ type, kv }) => {
        if (type === "put") kvs.set(kv.key, kv);
        else kvs.delete(kv.key);
        // The events of one response are applied together.
        if (!isPending) void Promise.resolve().then(apply);
        isPending = true;
      },
      onScanned: apply,
    };
    return scanAndWatch(this.#store, prefixRange(this.#layout.consumers), reader, signal, { position });
  }

  /** A missing or invalid prefetch count counts as 1. */
  #parse(consumers: readonly KeyValue[]): readonly PlacementNode[] {
    const members = consumers.map(({ key, value }) => {
      const weight = Number(value);
      const isValid = Number.isSafeInteger(weight) && weight >= 1 && weight <= MAX_WEIGHT;
      return { id: key.slice(this.#layout.consumers.length), weight: isValid ? weight : 1 };
    });
    return members.sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  #update(consumers: readonly KeyValue[]): void {
    if (this.matches(consumers)) return;
    const members = this.#parse(consumers);
    const ids = new Set(members.map(({ id }) => id));
    if (this.members.some(({ id }) => !ids.has(id))) this.departures += 1;
    this.members = members;
    this.#notify();
  }

  #notify(seen?: SeenAtRegistration): void {
    this.#placement = this.#admitterIndex = undefined;
    if (this.consumerId !== "") for (const listener of this.#listeners) listener(this.#store.clock.now(), seen);
  }
}
