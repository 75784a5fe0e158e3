import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { decodeBatch, encodeBatch } from "./batch.ts";
import { decodeForward, encodeForwardHeader } from "./forward-frame.ts";

const names = fc.record({
  proposer: fc.bigInt({ min: 0n, max: (1n << 64n) - 1n }),
  boot: fc.nat({ max: 0xffff_ffff }),
  sequence: fc.maxSafeNat().map((n) => n % 2 ** 48),
});
const commands = fc.array(fc.uint8Array({ maxLength: 40 }), { maxLength: 10 });

test("a batch round-trips through encoding and decoding", async () => {
  await fc.assert(
    fc.property(names, commands, (name, list) => {
      assert.deepEqual(decodeBatch(encodeBatch(name, list)), { batchId: { ...name }, commands: list });
    }),
  );
});

test("decoding a truncated batch or one with trailing bytes throws a RangeError", async () => {
  await fc.assert(
    fc.property(names, commands, fc.nat(), (name, list, cut) => {
      const bytes = encodeBatch(name, list);
      assert.throws(() => decodeBatch(bytes.subarray(0, cut % bytes.length)), RangeError);
      assert.throws(() => decodeBatch(Uint8Array.from([...bytes, 0])), RangeError);
    }),
  );
});

test("a forwarded batch carries its target epoch", () => {
  const name = { proposer: 7n, boot: 9, sequence: 2 ** 32 + 3 };
  const batch = encodeBatch(name, [Uint8Array.of(1, 2, 3)]);
  const payload = Buffer.concat([encodeForwardHeader(2 ** 40, name), batch]);
  assert.deepEqual(decodeForward(payload), { epoch: 2 ** 40, boot: 9, sequence: 2 ** 32 + 3, batch });
});

test("decodeForward returns null for random bytes instead of throwing", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 80 }), (payload) => {
      // These are the lengths of a watcher hint and a silence limit.
      assert.equal(decodeForward(payload) === null, payload.length !== 1 && payload.length !== 12);
    }),
  );
});
