/**
 * Polls for all idle consumers of a client with one timer and one read, and wakes only those whose scan could find
 * something. A consumer that is alone is woken without that read.
 */
import type { Deferral, Scheduled } from "../../../../environment.ts";
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import type { Store } from "../../../connection/store.ts";
import { getPrefixOp, readNamed } from "../../../kv/multi-read.ts";
import type { Layout } from "../store/layout.ts";
import { membersOf, type Partitions } from "./partitions.ts";
import type { Sample } from "./sample.ts";

/** etcd's limit for a transaction. */
const MAX_READS = 128;
const READS_PER_CONSUMER = 4;
const FIRST_KEY = { keysOnly: true, limit: 1, maxCount: 0 };

export interface IdleConsumer {
  readonly layout: Layout;
  readonly partitions: Partitions;
  /** Whether it may have work before the next poll. */
  needsOwnTimer(): boolean;
  deferral(): { readonly withinMs: number; readonly unchangedMs: number };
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
    const samples = consumers.map(({ partitions }) => partitions.sampler?.());
    const mostSampled = Math.max(0, ...samples.map((sample) => sample?.reads.length ?? 0));
    const count = Math.floor(MAX_READS / (READS_PER_CONSUMER + mostSampled));
    while (consumers.length > 0) void this.#check(consumers.splice(0, count), samples.splice(0, count));
  }

  async #check(consumers: readonly IdleConsumer[], samples: readonly (Sample | undefined)[]): Promise<void> {
    const reads = consumers.map(({ layout, partitions }, at) => ({
      sampled: samples[at]?.reads ?? [],
      ready: getPrefixOp(layout.allReady, FIRST_KEY),
      markers: getPrefixOp(layout.allGroupMarkers, FIRST_KEY),
      delayed: getPrefixOp(layout.allDelayed, FIRST_KEY),
      registered: partitions.areMembersWatched ? [] : [getPrefixOp(layout.consumers)],
    }));
    this.#readsInFlight += 1;
    try {
      const { queues } = await readNamed(this.#store, { queues: reads }, { consistency: "linearizable" });
      for (const [at, { ready, markers, delayed, registered, sampled }] of queues.entries()) {
        void samples[at]?.observe(sampled);
        const consumer = consumers[at] as IdleConsumer;
        const { layout, partitions } = consumer;
        const [due = null] = delayed.kvs.map(({ key }) => layout.dueOf(key));
        const isAssigned = registered.every(({ kvs }) => partitions.isAssignedTo(membersOf(layout, kvs)));
        const isDue = due !== null && due <= this.#store.clock.wallClock();
        const isEmpty = ready.kvs.length + markers.kvs.length === 0;
        if (!isEmpty || isDue || due !== partitions.firstDue || !isAssigned) this.#wake(consumer);
      }
    } catch {
      // Each consumer's own scan reports the error, if it concerns that queue.
      for (const consumer of consumers) this.#wake(consumer);
    } finally {
      this.#readsInFlight -= 1;
    }
  }
}
