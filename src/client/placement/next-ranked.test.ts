import assert from "node:assert/strict";
import { test } from "node:test";
import { jump } from "./jump.ts";
import type { Placement, PlacementNode } from "./placement.ts";
import { rendezvous } from "./rendezvous.ts";
import { ring } from "./ring.ts";

const NODES = Array.from({ length: 6 }, (_, n) => ({ id: `n${n}` }));
const KEYS = Array.from({ length: 600 }, (_, n) => `key-${n}`);

/** Returns, for each key that moves, the rank that its new owner had. */
function ranksAfterRemoving(create: (nodes: PlacementNode[]) => Placement, removed: string): Set<number> {
  const [before, after] = [create(NODES), create(NODES.filter(({ id }) => id !== removed))];
  const moved = KEYS.filter((key) => before.locate(key)?.id !== after.locate(key)?.id);
  for (const key of moved) assert.equal(before.locate(key)?.id, removed, "a key of another node moved");
  return new Set(moved.map((key) => [...before.preference(key)].findIndex(({ id }) => id === after.locate(key)?.id)));
}

for (const create of [ring, rendezvous]) {
  test(`${create.name} moves each key of a removed node to its next-ranked node`, () => {
    for (const { id } of NODES) assert.deepEqual(ranksAfterRemoving(create, id), new Set([1]));
  });
}

test("jump moves the keys of its last node to nodes of any rank, and other keys too if another node is removed", () => {
  assert.deepEqual(ranksAfterRemoving(jump, "n5"), new Set([1, 2, 3, 4, 5]));
  assert.throws(() => ranksAfterRemoving(jump, "n2"), /a key of another node moved/);
});
