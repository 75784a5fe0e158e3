import assert from "node:assert/strict";
import { test } from "node:test";
import { streamFrom } from "../../simulator/virtual/random.ts";
import { Counter } from "./counter.ts";
import { ShardedCounter } from "./sharded-counter.ts";
import { Participants } from "./testing/participants.ts";

const CLIENTS = 5;
const DURATION_MS = 60_000;
/** An addition that takes this long under constant contention counts as starved. */
const STARVED_MS = 10_000;

test("no client starves when several clients update the same key continuously", async () => {
  const world = new Participants(7);
  let maxLatencyMs = 0;
  const loops = Array.from({ length: CLIENTS }, async () => {
    const { source, store } = world.join(600_000);
    const random = streamFrom(world.random);
    store.faults.latencyMs = () => random.between(4, 8);
    const counter = new ShardedCounter(source, "c", { shards: 1 });
    while (world.timeline.now < DURATION_MS) {
      const startedAt = world.timeline.now;
      await counter.add();
      maxLatencyMs = Math.max(maxLatencyMs, world.timeline.now - startedAt);
      await new Promise<void>((resolve) => store.clock.after(random.between(1, 4), resolve));
    }
  });
  await world.runUntil(Promise.all(loops));
  assert.ok(maxLatencyMs < STARVED_MS, `an add took ${maxLatencyMs} ms`);
});

test("a value cached before a cluster restore is not used, even if the key has the same revision in the restored cluster", async () => {
  const [old, restored] = [new Participants(1), new Participants(1)];
  const [before, after] = [old.join(600_000), restored.join(600_000)];
  let { source } = before;
  const switching = {
    get store() {
      return source.store;
    },
    current: () => source.current(),
    replaces: true,
  };
  const counter = new Counter(switching, "c");
  await old.runUntil(counter.add(100));
  await restored.runUntil(new Counter(after.source, "c").add(5));
  Object.assign(after.store, { clusterGeneration: 1 });
  source = after.source;
  await restored.runUntil(counter.add(1));
  assert.equal(Number(await restored.runUntil(counter.get())), 6);
});
