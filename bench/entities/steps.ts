/** The steps of the loads, as one calling process takes them. */
import assert from "node:assert/strict";
import { randomInt, randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { Quorate } from "quorate";
import { type Calls, callInLoops } from "../closed-loop.ts";
import { type Counters, tally } from "./counters.ts";
import type { Keys, Loops, Share } from "./plan.ts";

/** The calls that all processes together have in flight while they pass over keys. */
const IN_FLIGHT = { peer: 64, store: 512 };

export class Steps {
  readonly #counters: Counters;
  readonly #client: Quorate | undefined;
  /** The keys whose alarms this process has run. An alarm may run again before it commits. */
  readonly #fired = new Set<string>();
  #worker: { drain(): Promise<void> } | undefined;
  #watches: AsyncGenerator<{ count: number } | null, void>[] = [];

  /** @param q is absent for a peer */
  constructor(counters: Counters, q?: Quorate) {
    this.#counters = counters;
    this.#client = q;
  }

  /** `total` includes the calls outside the counted time. */
  async loop({ operation, keys, callers, from, ms }: Loops): Promise<Calls & { readonly total: number }> {
    const counters = this.#counters;
    const keyAt = (at: number): string => keys.prefix + (at % keys.count);
    const operations = {
      add: (at: number) => counters.add(keyAt(at), keys.bytes),
      addWithId: (at: number) => counters.add(keyAt(at), keys.bytes, randomUUID()),
      read: (at: number) => counters.read(keyAt(at)),
      transfer: (at: number) => counters.transfer(keyAt(at), keyAt(at + randomInt(1, keys.count))),
    };
    let total = 0;
    const calls = await callInLoops(callers, performance.now() + from - Date.now(), ms, () => {
      total += 1;
      return operations[operation](randomInt(keys.count));
    });
    return { ...calls, total };
  }

  async addToEach(share: Share): Promise<void> {
    await this.#forEach(share, (key) => this.#counters.add(key, share.bytes));
  }

  async sum(share: Share): Promise<number> {
    let sum = 0;
    await this.#forEach(share, (key) => this.#counters.read(key).then((count) => (sum += count)));
    return sum;
  }

  async tally(): Promise<typeof tally & { readonly revision: number | null }> {
    const counts = { ...tally };
    const response = await this.#client?.store.txn({ compare: [], success: [], failure: [] });
    Object.assign(tally, counts);
    return { ...counts, revision: response?.header.revision ?? null };
  }

  async setAlarms(share: Share & { readonly at: number }): Promise<void> {
    const timers = this.#timers;
    await this.#forEach(share, (key) => timers.get(key).set(share.at));
  }

  startWorker(): void {
    this.#fired.clear();
    this.#worker = this.#timers.start();
  }

  /** Returns after a pause, so that it can be polled. */
  async fired(): Promise<number> {
    await delay(50);
    return this.#fired.size;
  }

  async stopWorker(): Promise<void> {
    await this.#worker?.drain();
  }

  /** Returns the number of entities, each of which must have counted once. */
  async list({ prefix, type }: Keys & { readonly type: "timer" | "counter" }): Promise<number> {
    let count = 0;
    for await (const { key, state } of (type === "timer" ? this.#timers : this.#states).list({ prefix })) {
      assert.equal(state.count, 1, `the count of ${key}`);
      count += 1;
    }
    return count;
  }

  /** Opens a watch for each number of the share, on that number's key among `keyCount`. */
  async watch({ prefix, count, index, of, keyCount }: Share & { readonly keyCount: number }): Promise<void> {
    const states = this.#states;
    for (let at = index; at < count; at += of) this.#watches.push(states.watch(prefix + (at % keyCount)));
    await Promise.all(this.#watches.map((watch) => watch.next()));
  }

  /** Adds to each key of the share, and waits until all of this process's watches have shown `expected`. */
  async notify(share: Share & { readonly expected: number }): Promise<void> {
    const shown = this.#watches.map(async (watch) => assert.equal((await watch.next()).value?.count, share.expected));
    await Promise.all([this.addToEach(share), ...shown]);
  }

  async unwatch(): Promise<void> {
    await Promise.all(this.#watches.splice(0).map((watch) => watch.return()));
  }

  heapBytes(): number {
    assert(globalThis.gc !== undefined, "the callers need --expose-gc");
    globalThis.gc();
    return process.memoryUsage().heapUsed;
  }

  get #q(): Quorate {
    assert(this.#client !== undefined, "this load is only for Quorate");
    return this.#client;
  }

  get #states() {
    return this.#q.entities.define("counter", { initial: () => ({ count: 0, text: "" }), methods: {} });
  }

  get #timers() {
    return this.#q.entities.define("timer", {
      initial: () => ({ count: 0 }),
      methods: { set: (timer, at: number) => timer.setAlarm("fire", { at }) },
      alarms: {
        fire: (timer) => {
          this.#fired.add(timer.key);
          timer.state.count += 1;
        },
      },
    });
  }

  async #forEach({ prefix, count, index, of }: Share, call: (key: string) => Promise<unknown>): Promise<void> {
    let next = index;
    const caller = async (): Promise<void> => {
      while (next < count) {
        const key = prefix + next;
        next += of;
        await call(key);
      }
    };
    await Promise.all(Array.from({ length: IN_FLIGHT[this.#client ? "store" : "peer"] / of }, caller));
  }
}
