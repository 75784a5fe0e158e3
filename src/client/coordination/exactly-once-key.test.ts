import assert from "node:assert/strict";
import { test } from "node:test";
import { streamFrom } from "../../simulator/virtual/random.ts";
import { Counter } from "./counter.ts";
import { Participants } from "./testing/participants.ts";

const PROGRAMS = 5;
const FOR_MS = 60_000;
/** Longer than an add may take where all add all the time, ms. */
const STARVED_MS = 10_000;

test("nobody starves where many change the same key all the time", async () => {
  const world = new Participants(7);
  let longest = 0;
  const loops = Array.from({ length: PROGRAMS }, async () => {
    const { source, store } = world.join(600_000);
    const random = streamFrom(world.random);
    store.faults.latencyMs = () => random.between(4, 8);
    const counter = new Counter(source, "c");
    while (world.timeline.now < FOR_MS) {
      const begun = world.timeline.now;
      await counter.add();
      longest = Math.max(longest, world.timeline.now - begun);
      await new Promise<void>((resolve) => store.clock.after(random.between(1, 4), resolve));
    }
  });
  await world.play(Promise.all(loops));
  assert.ok(longest < STARVED_MS, `an add took ${longest} ms`);
});

test("a value remembered from before a restore is not used, although its revision matches", async () => {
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
  await old.play(counter.add(100));
  await restored.play(new Counter(after.source, "c").add(5));
  Object.assign(after.store, { clusterGeneration: 1 });
  source = after.source;
  await restored.play(counter.add(1));
  assert.equal(Number(await restored.play(counter.get())), 6);
});
