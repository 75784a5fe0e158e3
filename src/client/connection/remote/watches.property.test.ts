import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { GrpcStatus } from "../../../errors.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { RequestOp, WatchEvent } from "../../../shared/wire/kv.ts";
import type { Watch, WatchBatch } from "../store.ts";
import { failure } from "./testing/scripted-member.ts";
import { putRequest, StoreFixture, watchRequest } from "./testing/store-fixture.ts";
import { WatchCluster } from "./testing/watch-cluster.ts";

const STEPS = 120;
const KEYS = ["a", "b", "c", "d", "e", "f", "g", "h"];

/** A watch consumer that can be paused and resumed. */
class Consumer {
  readonly batches: WatchBatch[] = [];
  error: unknown = null;
  #resumed: Promise<void> = Promise.resolve();
  #resume: () => void = () => undefined;

  constructor(watch: Watch) {
    void this.#run(watch);
  }

  pause(): void {
    this.#resume();
    this.#resumed = new Promise((resolve) => {
      this.#resume = resolve;
    });
  }

  resume(): void {
    this.#resume();
  }

  /** The revision of the last batch consumed, or 0 if there is none. */
  get lastRevision(): number {
    return this.batches.at(-1)?.revision ?? 0;
  }

  async #run(watch: Watch): Promise<void> {
    try {
      for await (const batch of watch) {
        this.batches.push(batch);
        await this.#resumed;
      }
    } catch (error) {
      this.error = error;
    }
  }
}

async function runScenario(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const world = new StoreFixture(seed);
  const scripted = world.members("a:1", "b:1", "c:1");
  const cluster = new WatchCluster(scripted, random);
  const store = world.store(scripted, {
    watchSilenceMs: 2_000,
    watchBufferBytes: random.bernoulli(0.5) ? 600 : 1 << 20,
  });
  const key = (): string => KEYS[random.below(KEYS.length)] as string;
  const op = (): RequestOp =>
    random.bernoulli(0.7)
      ? { type: "put", request: putRequest(key(), String(random.below(100))) }
      : { type: "deleteRange", request: { key: key(), rangeEnd: "", prevKv: false } };
  const write = (): void => {
    if (random.bernoulli(0.5))
      return cluster.commit({ type: "put", request: putRequest(key(), String(random.below(100))) });
    const success = KEYS.slice(0, 1 + random.below(KEYS.length)).map((each): RequestOp => {
      const randomOp = op();
      return randomOp.type === "put" ? { type: "put", request: putRequest(each, "t") } : randomOp;
    });
    const used = new Set<string>();
    const distinct = success.filter((each) => {
      const name = each.type === "put" || each.type === "deleteRange" ? each.request.key : "";
      return !used.has(name) && used.add(name) !== undefined;
    });
    cluster.commit({ type: "txn", request: { compare: [], success: distinct, failure: [] } });
  };

  for (let i = 0; i < 5; i++) write();
  for (const member of cluster.members) member.catchUp(random.below(6));
  const without: WatchEvent["type"][] = random.bernoulli(0.2) ? ["delete"] : [];
  const startRevision = 1 + random.below(8);
  const progress = random.bernoulli(0.5);
  const whole = store.watch(watchRequest("\0", { rangeEnd: "\0", startRevision, without, progress }));
  const consumer = new Consumer(whole);
  const other = new Consumer(store.watch(watchRequest("\0", { rangeEnd: "\0", startRevision: 1 })));
  const broken = (): ReturnType<typeof failure> => failure("UNAVAILABLE", GrpcStatus.unavailable, true);

  for (let step = 0; step < STEPS; step++) {
    const member = cluster.members[random.below(cluster.members.length)];
    assert.ok(member !== undefined);
    const roll = random.below(100);
    if (roll < 40) write();
    else if (roll < 65) member.catchUp(1 + random.below(20));
    else if (roll < 72) member.scripted.streams.at(-1)?.end(random.bernoulli(0.5) ? broken() : null);
    else if (roll < 77) member.scripted.breakAll();
    else if (roll < 80) member.scripted.refusal = member.scripted.refusal === null ? "away" : null;
    else if (roll < 83) member.scripted.frozen = !member.scripted.frozen;
    else if (roll < 87) (random.bernoulli(0.5) ? consumer : other).pause();
    else if (roll < 90) consumer.resume();
    else if (roll < 92) {
      // Compact only revisions that both consumers have received.
      const safe = Math.min(consumer.lastRevision, other.lastRevision);
      if (safe > 1) cluster.commit({ type: "compact", revision: safe });
    }
    if (random.bernoulli(0.7)) await world.advance(random.below(random.bernoulli(0.1) ? 4_000 : 200));
  }

  for (const each of [consumer, other]) each.resume();
  for (const { scripted: each } of cluster.members) {
    each.refusal = null;
    each.frozen = false;
  }
  for (const member of cluster.members) member.catchUp(Number.POSITIVE_INFINITY);
  // A final write wakes all watches.
  cluster.commit({ type: "put", request: putRequest("a", "last") });
  for (const member of cluster.members) member.catchUp(1);
  await world.advance(120_000);

  for (const [name, each, from, filters] of [
    ["watch", consumer, startRevision, without],
    ["other", other, 1, []],
  ] as const) {
    assert.equal(each.error, null, name);
    const changes = each.batches.filter(({ events }) => events.length > 0);
    assert.deepEqual(changes.map(formatBatch), cluster.expected(from, filters).map(formatBatch), name);
    const revisions = each.batches.map(({ revision }) => revision);
    assert.deepEqual(
      revisions,
      [...new Set(revisions)].sort((a, b) => a - b),
      `${name}: revisions must be strictly increasing`,
    );
  }
  await store.close();
}

function formatBatch({ revision, events }: WatchBatch): string {
  return `${revision}: ${events.map(({ type, kv }) => `${type} ${kv.key}=${kv.value}@${kv.modRevision}.${kv.version}`).join(", ")}`;
}

test("a watch delivers every change exactly once and in order, even if its streams fail at random points", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 2 ** 31 }), (seed) => runScenario(seed)),
    { numRuns: Number(process.env["QUORATE_RUNS"] ?? 40), examples: [[1], [2], [3]] },
  );
});
