/**
 * Generates continuous writes, counter updates, locks and queue traffic from several clients, and checks that no
 * acknowledged operation was lost.
 */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { putOp } from "../../src/client/kv/requests.ts";
import type * as library from "../../src/index.ts";
import type { Quorate } from "../../src/index.ts";
import { eventually } from "../support/eventually.ts";

const WAIT = { withinMs: 120_000, everyMs: 50 };
const STEPS_PER_PHASE = 15;
const PATIENT = { connectTimeoutMs: 60_000, timeoutMs: 120_000, sessionTtlMs: 600_000 };

type Library = typeof library;

export class Load implements AsyncDisposable {
  readonly #clients: Quorate[] = [];
  readonly #stop = new AbortController();
  readonly #close = new AbortController();
  readonly #loops: { steps: number; ended: Promise<void> }[] = [];
  readonly #failures: unknown[] = [];
  /** The revision of each acknowledged put. */
  readonly #written = new Map<string, number>();
  readonly #watched: string[][] = [];
  readonly #counted: number[] = [];
  readonly #sent: string[] = [];
  readonly #heldKeys: string[] = [];
  #holders = 0;
  #stepsPerPhase = STEPS_PER_PHASE;
  #pause: Promise<unknown> = Promise.resolve();

  /** Starts one client of each library version. */
  static async start(
    versions: readonly Library[],
    urls: readonly string[],
    stepsPerPhase: number = STEPS_PER_PHASE,
  ): Promise<Load> {
    const load = new Load();
    load.#stepsPerPhase = stepsPerPhase;
    for (const [index, version] of versions.entries())
      await load.#startClient(await version.connect(urls, PATIENT), `client${index}`);
    return load;
  }

  /** Waits until every loop of operations has completed the steps of another phase. */
  async progress(): Promise<void> {
    const goals = this.#loops.map((loop) => ({ loop, goal: loop.steps + this.#stepsPerPhase }));
    await this.#until("the load continues", async () => assert.ok(goals.every(({ loop, goal }) => loop.steps >= goal)));
  }

  /** Starts no further operation until `work` has ended. */
  async pauseUntil(work: Promise<void>): Promise<void> {
    this.#pause = Promise.allSettled([work]);
    await work;
  }

  async stopAndVerify(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#loops.map(({ ended }) => ended));
    const q = this.#clients.at(-1) as Quorate;
    const stored = (await Array.fromAsync(q.kv.range({ prefix: "load/" }))).sort((a, b) => a.revision - b.revision);
    const byKey = new Map(stored.map((entry) => [entry.key, entry]));
    for (const [key, revision] of this.#written) {
      const entry = byKey.get(key);
      assert.deepEqual([entry?.value, entry?.revision, entry?.version], [key, revision, 1]);
    }
    await this.#until("watchers see each write once, in order", async () => {
      for (const keys of this.#watched) assert.deepEqual(keys, [...byKey.keys()]);
    });
    await this.#until("each message is acknowledged once", async () => {
      const receipts = await Array.fromAsync(q.kv.range({ prefix: "receipt/" }));
      assert.deepEqual(
        receipts.map(({ value, version }) => [value, version]),
        this.#sent.toSorted().map((value) => [value, 1]),
      );
    });
    assert.deepEqual(
      this.#counted.toSorted((a, b) => a - b),
      this.#counted.map((_, index) => index + 1),
    );
    assert.equal(Number(await q.counter("load").get()), this.#counted.length);
    for (const key of this.#heldKeys) assert.equal(await q.lock(key).tryAcquire(), null, `the lock ${key} was lost`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    this.#close.abort();
    await Promise.all(this.#clients.map((q) => q.close()));
  }

  async #startClient(q: Quorate, name: string): Promise<void> {
    this.#clients.push(q);
    await q.lock(name).acquire();
    this.#heldKeys.push(name);
    void this.#recordFailure(this.#watch(q));
    void this.#recordFailure(this.#consume(q));
    for (let writer = 0; writer < 4; writer++) this.#repeat((step) => this.#put(q, `load/${name}/${writer}/${step}`));
    this.#repeat(async () => void this.#counted.push(Number(await q.counter("load").add())));
    this.#repeat(async (step) => {
      await q.queue("load").send(`${name}/${step}`, { id: `${name}/${step}` });
      this.#sent.push(`${name}/${step}`);
    });
    this.#repeat(async () => {
      await using _lock = await q.lock("contended").acquire();
      assert.equal(++this.#holders, 1);
      await delay(2);
      this.#holders--;
    });
  }

  async #put(q: Quorate, key: string): Promise<void> {
    try {
      this.#written.set(key, (await q.kv.put(key, key)).revision);
    } catch (error) {
      // A plain put that was in flight on a stopped member may or may not have been applied.
      if ((error as { code?: string }).code !== "OUTCOME_UNKNOWN") throw error;
    }
  }

  async #watch(q: Quorate): Promise<void> {
    const keys: string[] = [];
    this.#watched.push(keys);
    for await (const { key } of q.kv.watch({ prefix: "load/" }, { from: 1, signal: this.#close.signal }))
      keys.push(key);
  }

  async #consume(q: Quorate): Promise<void> {
    await using consumer = q.queue("load").consumer();
    for (;;) {
      const messages = await consumer.receive({ max: 8, signal: this.#close.signal });
      await Promise.all(messages.map((message) => message.ack([putOp(`receipt/${message.value}`, message.value)])));
    }
  }

  #repeat(operation: (step: number) => Promise<void>): void {
    const loop = { steps: 0, ended: Promise.resolve() };
    const run = async (): Promise<void> => {
      for (; !this.#stop.signal.aborted; loop.steps++) {
        await operation(loop.steps);
        await delay(10);
        await this.#pause;
      }
    };
    loop.ended = this.#recordFailure(run());
    this.#loops.push(loop);
  }

  #recordFailure(work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => void this.#failures.push(error));
  }

  async #until(description: string, check: () => Promise<void>): Promise<void> {
    await eventually(description, async () => (this.#failures.length > 0 ? undefined : await check()), WAIT);
    if (this.#failures.length > 0) throw this.#failures[0];
  }
}
