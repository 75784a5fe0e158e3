import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../consensus/random.ts";
import { checksum } from "../checksum.ts";
import { patchBlock } from "./patch-block.ts";

const BLOCK = 65_536;
const noise = (random, length) => Buffer.from(Array.from({ length }, () => random.below(256)));

const damages = {
  "a flipped bit": (block, at) => (block[at] ^= 4),
  "a sector of zeros": (block, at) => block.fill(0, at, at + 512),
  "a page of noise": (block, at, random) => noise(random, 4096).copy(block, at),
};

for (const [name, damage] of Object.entries(damages)) {
  test(`a block damaged by ${name} is restored from another snapshot that has insertions, deletions and damage of its own`, () => {
    for (let seed = 1; seed <= 5; seed++) {
      const random = new SeededRandom(seed);
      const original = noise(random, BLOCK);
      const isValid = (bytes) => checksum(bytes, 0) === checksum(original, 0);
      const donor = Buffer.concat([
        noise(random, 1 + random.below(3_000)),
        original.subarray(0, 10_000),
        noise(random, 77),
        original.subarray(10_020, 50_000),
        original.subarray(50_300),
      ]);
      donor[15_000] ^= 1;
      const block = Buffer.from(original);
      damage(block, 20_000 + random.below(20_000), random);
      assert.deepEqual(patchBlock(block, donor, 0, isValid), original);

      // Damage bytes that the other member's snapshot does not contain, so that the block cannot be restored.
      const lost = Buffer.from(original);
      damage(lost, 50_100, random);
      assert.equal(patchBlock(lost, donor, 0, isValid), null);
    }
  });
}
