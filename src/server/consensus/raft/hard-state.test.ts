import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "../bytes.ts";
import { decodeHardState, encodeHardState } from "./hard-state.ts";

/**
 * Generates records with the normal object prototype, like decoded objects. By default, fast-check's records may have
 * none.
 */
function plainRecord<T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> {
  return fc.record(model, { noNullPrototype: true }) as fc.Arbitrary<T>;
}

describe("hard state", () => {
  it("round-trips through encoding and decoding", async () => {
    const arbitraryState = plainRecord({
      epoch: fc.maxSafeNat(),
      vote: fc.bigInt({ min: 0n, max: (1n << 64n) - 1n }),
      commit: fc.maxSafeNat(),
      untrusted: fc.boolean(),
      leaseDurationMs: fc.nat(),
    });
    await fc.assert(
      fc.property(arbitraryState, (state) => assert.deepEqual(decodeHardState(encodeHardState(state)), state)),
    );
  });

  it("rejects a wrong length, an unknown version and unknown flags", () => {
    const valid = encodeHardState({ epoch: 3, vote: 1n, commit: 2, untrusted: false, leaseDurationMs: 0 });
    for (let size = 0; size < valid.length; size++)
      assert.throws(() => decodeHardState(valid.subarray(0, size)), DecodeError);
    assert.throws(() => decodeHardState(new Uint8Array([...valid, 0])), DecodeError);
    assert.throws(() => decodeHardState(new Uint8Array([2, ...valid.subarray(1)])), /version 2 is not supported/);
    assert.throws(() => decodeHardState(new Uint8Array([1, 2, ...valid.subarray(2)])), /unknown flags 2/);
  });
});
