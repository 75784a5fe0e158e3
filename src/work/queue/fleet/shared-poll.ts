/**
 * Polls for all idle consumers of a client with one timer, and wakes only those whose scan could find something. A
 * consumer that is alone is woken without a read.
 *
 * Most queues of an application stay empty. For those, a poll stops at the first of these that shows no change:
 *
 *     the store's revision, if it has been still ─▶ comparisons, which return no keys ─▶ a read of each queue
 */

import type { Store } from "../../../client/connection/store.ts";
import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import { isAbsent, prefixEnd } from "../../../client/kv/requests.ts";
import type { Deferral, Scheduled } from "../../../environment.ts";
import { inBackground } from "../../../shared/arguments/background.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Compare } from "../../../shared/wire/kv.ts";
import type { Layout } from "../../storage/layout.ts";
import { censusOf, censusReads, isEmpty } from "../store/census.ts";
import type { Partitions } from "./partitions.ts";
import type { Sample } from "./sample.ts";

/** etcd's limit for a transaction. */
const MAX_READS = 128;
const READS_PER_CONSUMER = 5;
/** Fewer empty queues are read with the others, which saves a request. */
const MIN_COMPARED = 8;
const CALL = inBackground({ consistency: "linearizable" } as const);
const FIRST_KEY = { keysOnly: true, limit: 1, maxCount: 0 };

export interface IdleConsumer {
  readonly layout: Layout;
  readonly partitions: Partitions;
  /** Whether it may have work before the next poll. */
  needsOwnTimer(): boolean;
  deferral(): { readonly withinMs: number; readonly unchangedMs: number };
  /** Records a poll that has found no work. */
  onPolled(): void;
  /** Counts a poll at which all messages seemed claimed. Returns true if a full scan must confirm that instead. */
  onAllClaimed(): boolean;
  wake(): void;
}

const polls = new WeakMap<Store, Map<number, SharedPoll>>();

export function jittered({ random }: Store, intervalMs: number): number {
  return intervalMs * (0.75 + random.uint32() / 2 ** 33);
}

export function sharedPoll(store: Store, intervalMs: number): SharedPoll {
  const byInterval = polls.get(store) ?? new Map<number, SharedPoll>();
  const poll = byInterval.get(intervalMs) ?? new SharedPoll(store, intervalMs);
  polls.set(store, byInterval.set(intervalMs, poll));
  return poll;
}

export class SharedPoll {
  readonly #store: Store;
  readonly #intervalMs: number;
  readonly #consumers = new Set<IdleConsumer>();
  #timer: Scheduled | null = null;
  #scheduledAt = 0;
  #readsInFlight = 0;
  /** Whether the store's revision was the same at the last two comparisons. */
  #isStoreStill = false;

  constructor(store: Store, intervalMs: number) {
    this.#store = store;
    this.#intervalMs = intervalMs;
  }

  /**
   * Polls for the consumer until it is woken, or the result is cancelled.
   * @param delayMs the time until the first poll, unless one is scheduled
   */
  add(consumer: IdleConsumer, delayMs: number): Scheduled {
    this.#consumers.add(consumer);
    this.#schedule(delayMs);
    return { cancel: () => this.#remove(consumer) };
  }

  #remove(consumer: IdleConsumer): void {
    if (!this.#consumers.delete(consumer) || this.#consumers.size > 0) return;
    this.#timer?.cancel();
    polls.get(this.#store)?.delete(this.#intervalMs);
  }

  #wake(consumer: IdleConsumer): void {
    if (this.#consumers.has(consumer)) consumer.wake();
    this.#remove(consumer);
  }

  #schedule(delayMs: number): void {
    const { clock } = this.#store;
    if (this.#timer === null) this.#scheduledAt = clock.now();
    this.#timer ??= outsideTrace(() => clock.after(delayMs, () => this.#poll()));
    this.#timer.deferrable?.(this.#deferral());
  }

  #deferral(): Deferral {
    const all = Array.from(this.#consumers, (consumer) => consumer.deferral());
    return {
      withinMs: Math.min(...all.map(({ withinMs }) => withinMs)),
      unchangedMs:
        Math.max(...all.map(({ unchangedMs }) => unchangedMs)) + (this.#store.clock.now() - this.#scheduledAt),
    };
  }

  #poll(): void {
    this.#timer = null;
    // A read that hangs must not delay every consumer until it times out.
    const wakesAll = this.#consumers.size === 1 || this.#readsInFlight > 0;
    for (const consumer of this.#consumers) if (wakesAll || consumer.needsOwnTimer()) this.#wake(consumer);
    const consumers = [...this.#consumers];
    if (consumers.length > 0) this.#schedule(jittered(this.#store, this.#intervalMs));
    const samples = new Map(consumers.map((consumer) => [consumer, consumer.partitions.sampler?.()]));
    const empty = consumers.filter((consumer) => samples.get(consumer) === undefined && this.#seemsEmpty(consumer));
    if (empty.length >= MIN_COMPARED) {
      for (const consumer of empty) samples.delete(consumer);
      void this.#track(empty, this.#confirmEmpty(empty));
    }
    this.#readAll([...samples.keys()], [...samples.values()]);
  }

  /** A wrong guess only makes the comparisons fail. */
  #seemsEmpty(consumer: IdleConsumer): boolean {
    const { fleet, emptiness } = consumer.partitions;
    return (
      emptiness.seemsEmpty && fleet.isWatched && !this.#isDue(consumer) && (emptiness.watchesAll || this.#isStoreStill)
    );
  }

  #isDue({ partitions: { firstDue } }: IdleConsumer): boolean {
    return firstDue !== null && firstDue <= this.#store.clock.wallClock();
  }

  async #track(consumers: readonly IdleConsumer[], poll: Promise<void>): Promise<void> {
    this.#readsInFlight += 1;
    try {
      await poll;
    } catch {
      // Each consumer's own scan reports the error, if it concerns that queue.
      for (const consumer of consumers) this.#wake(consumer);
    } finally {
      this.#readsInFlight -= 1;
    }
  }

  async #confirmEmpty(consumers: readonly IdleConsumer[]): Promise<void> {
    const revision = this.#isStoreStill ? await this.#compare(consumers.slice(0, 1)) : null;
    const changed: IdleConsumer[] = [];
    for (const consumer of consumers) {
      if (revision !== null && consumer.partitions.emptiness.emptyAt === revision) consumer.onPolled();
      else changed.push(consumer);
    }
    const count = Math.floor(MAX_READS / (changed.every(({ layout }) => layout.hasHidden) ? 2 : 3));
    while (changed.length > 0) {
      const group = changed.splice(0, count);
      void this.#track(group, this.#compareOrRead(group));
    }
  }

  async #compareOrRead(consumers: readonly IdleConsumer[]): Promise<void> {
    const revision = await this.#compare(consumers);
    this.#isStoreStill =
      revision !== null && consumers.some(({ partitions }) => partitions.emptiness.emptyAt === revision);
    if (revision === null) return this.#readAll([...consumers], []);
    for (const consumer of consumers) {
      consumer.partitions.emptiness.emptyAt = revision;
      consumer.onPolled();
    }
  }

  /** Returns the revision at which the queues are empty, or null if one is not. */
  async #compare(consumers: readonly IdleConsumer[]): Promise<number | null> {
    const request = { compare: consumers.flatMap(emptyConditions), success: [], failure: [] };
    const { succeeded, header } = await this.#store.txn(request, CALL);
    return succeeded ? header.revision : null;
  }

  #readAll(consumers: IdleConsumer[], samples: (Sample | undefined)[]): void {
    const mostSampled = Math.max(0, ...samples.map((sample) => sample?.reads.length ?? 0));
    const count = Math.floor(MAX_READS / (READS_PER_CONSUMER + mostSampled));
    while (consumers.length > 0) {
      const group = consumers.splice(0, count);
      void this.#track(group, this.#read(group, samples.splice(0, count)));
    }
  }

  async #read(consumers: readonly IdleConsumer[], samples: readonly (Sample | undefined)[]): Promise<void> {
    const reads = consumers.map(({ layout, partitions }, at) => ({
      sampled: samples[at]?.reads ?? [],
      counts: censusReads(layout),
      delayed: getPrefixOp(layout.allDelayed, FIRST_KEY),
      registered: partitions.fleet.isWatched ? [] : [getPrefixOp(layout.consumers)],
    }));
    const { queues, revision } = await readNamed(this.#store, { queues: reads }, CALL);
    for (const [at, { counts, delayed, registered, sampled }] of queues.entries()) {
      void samples[at]?.observe(sampled);
      const consumer = consumers[at] as IdleConsumer;
      const { layout, partitions } = consumer;
      const [due = null] = delayed.kvs.map(({ key }) => layout.dueOf(key));
      const isAssigned = registered.every(({ kvs }) => partitions.fleet.matches(kvs));
      partitions.emptiness.emptyAt = isEmpty(counts) && due === partitions.firstDue ? revision : null;
      if (due !== partitions.firstDue || this.#isDue(consumer) || !isAssigned) this.#wake(consumer);
      else if (isEmpty(counts)) consumer.onPolled();
      else if (censusOf(counts) !== "claimed" || consumer.onAllClaimed()) this.#wake(consumer);
    }
  }
}

/** These hold if a queue has no ready or claimed message, and no delayed one before the first that its consumer knows. */
function emptyConditions({ layout, partitions: { firstDue } }: IdleConsumer): Compare[] {
  // Tasks form no message groups.
  const prefixes = layout.hasHidden ? [layout.allReady] : [layout.allReady, layout.allGroupMarkers];
  const end = firstDue === null ? prefixEnd(layout.allDelayed) : layout.delayed(firstDue, "");
  return [...prefixes.map((prefix) => isAbsent(prefix, prefixEnd(prefix))), isAbsent(layout.allDelayed, end)];
}
