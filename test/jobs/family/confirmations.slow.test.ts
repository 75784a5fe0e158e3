/** For generated families, the confirmation of a cancellation names exactly the tasks that it changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { affectedBy } from "../../../src/work/operations.ts";
import { labelled } from "../management/labels-support.ts";

const [FIRST, COUNT] = (process.env.QUORATE_SEEDS ?? "1:16").split(":").map(Number);
const SETTLE_MS = 30_000;

/** A task spawns some children in an earlier run and some in its current one, and then may call one. */
function drawTask(random, depth) {
  const children = () => Array.from({ length: depth > 0 ? random.below(2) : 0 }, () => drawTask(random, depth - 1));
  const called = depth > 0 && random.below(3) > 0 ? drawTask(random, depth - 1) : null;
  return { earlier: children(), spawned: children(), called, members: random.below(4) === 0 ? 2 : 0 };
}

for (let seed = FIRST; seed < FIRST + COUNT; seed++) {
  test(`the confirmation names what the cancellation changes, seed ${seed}`, async () => {
    const random = new SeededRandom(seed);
    const { world, run, q, start } = labelled();
    const members = start("member", (_, task) => task.receive("end"));
    const nodes = start("node", async ({ earlier, ...own }, task) => {
      for (const child of earlier) await task.spawn("earlier", nodes, child);
      if (earlier.length > 0) return await task.continueWith({ ...own, earlier: [] });
      for (const child of own.spawned) await task.spawn("spawned", nodes, child);
      if (own.members > 0) await task.group("all", members).add("add", () => Array(own.members).fill({ input: null }));
      await (own.called === null ? task.receive("end") : task.call("called", nodes, own.called));
    });
    const dependants = start("dependant", () => null);
    const list = async (...types) => (await run(Promise.all(types.map((type) => Array.fromAsync(type.list()))))).flat();
    const pick = (tasks) => tasks[random.below(tasks.length)];
    const referenceTo = ({ type, id }) => ({ type, id });

    await run(nodes.submit(drawTask(random, 3)));
    await world.advance(SETTLE_MS);
    const family = await list(nodes);
    for (let count = 0; count < 3; count++)
      await run(dependants.submit(null, { after: [referenceTo(pick(await list(nodes, dependants)))] }));
    const target = referenceTo(pick(family));

    const affected = await run(affectedBy("cancel", [target], { q, call: {} }));
    await run(nodes.handle(target.id).cancel());
    await world.advance(SETTLE_MS);

    const ended = (tasks) => tasks.filter(({ state }) => state === "cancelled" || state === "failed");
    const idsOf = (tasks) => tasks.map(({ id }) => id).sort((a, b) => a.localeCompare(b));
    // A spawner is named as one that may await the result, and these never do.
    const parents = affected.parents.filter(({ isSpawner }) => !isSpawner);
    assert.deepEqual(
      {
        tasks: idsOf([target, ...affected.children, ...affected.dependants, ...parents]),
        members: affected.groups.reduce((sum, { unfinished }) => sum + unfinished, 0),
        isPartial: affected.isPartial,
      },
      {
        tasks: idsOf(ended(await list(nodes, dependants))),
        members: ended(await list(members)).length,
        isPartial: false,
      },
    );
  });
}
