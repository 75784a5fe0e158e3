import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeSlot, encodeSlot } from "./tail.ts";

const identity = { clusterId: 1n, memberId: 2n, engine: "raft" };
const tail = { version: 2, identity, hint: { segment: 1, batch: 7, chain: 9 } };
const commitHint = { commit: 2 ** 40, hasCaughtUp: true };

test("a commit hint is appended to a slot without changing it", () => {
  const plain = encodeSlot(tail);
  const extended = encodeSlot({ ...tail, commitHint });
  assert.deepEqual(extended.subarray(0, plain.length), plain);
  assert.deepEqual(decodeSlot(extended, 0), { ...tail, commitHint });
});

test("a commit hint is ignored if it is damaged, or an earlier release has rewritten its slot", () => {
  const extended = encodeSlot({ ...tail, commitHint });
  for (let at = encodeSlot(tail).length; at < extended.length; at++) {
    const damaged = Buffer.from(extended);
    damaged[at] ^= 1;
    assert.deepEqual(decodeSlot(damaged, 0), tail);
  }
  extended.set(encodeSlot({ ...tail, version: 4 }));
  assert.deepEqual(decodeSlot(extended, 0), { ...tail, version: 4 });
});
