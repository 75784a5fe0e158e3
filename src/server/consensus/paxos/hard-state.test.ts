import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "../bytes.ts";
import { decodeHardState, emptyHardState, encodeHardState, type HardState } from "./hard-state.ts";

const numbers = fc.nat({ max: Number.MAX_SAFE_INTEGER });

describe("the hard state", () => {
  it("round-trips through encoding and decoding", async () => {
    const runs = fc.array(fc.integer({ min: 1, max: 3 }), { maxLength: 6 }).map((steps) => {
      let startSlot = 0;
      return steps.map((step, at) => ({ startSlot: (startSlot += step), round: at % 5 }));
    });
    const state: fc.Arbitrary<HardState> = fc.record({
      round: numbers.map((round) => Math.max(round, 5)),
      proposer: fc.bigInt({ min: 0n, max: (1n << 64n) - 1n }),
      decided: numbers,
      untrusted: fc.boolean(),
      leaseDurationMs: fc.nat({ max: 2 ** 32 - 1 }),
      phase2: fc.option(fc.nat({ max: 65535 })),
      runs,
    });
    await fc.assert(
      fc.property(state, (each) => assert.deepEqual(decodeHardState(encodeHardState(each)), { ...each })),
    );
  });

  it("rejects truncated input, an unknown version or flag, and invalid runs", () => {
    const bytes = encodeHardState({ ...emptyHardState, round: 4, runs: [{ startSlot: 2, round: 4 }] });
    for (let size = 0; size < bytes.length; size++) {
      assert.throws(() => decodeHardState(bytes.subarray(0, size)), DecodeError);
    }
    const patched = (at: number, value: number): Uint8Array => bytes.map((byte, i) => (i === at ? value : byte));
    // Byte offsets (see hard-state.ts): 0 is the version, 1 the flags, 32 the run count, 44 the first run's round.
    assert.throws(() => decodeHardState(patched(0, 2)), /version 2 is not supported/);
    assert.throws(() => decodeHardState(patched(1, 4)), /unknown flags 4/);
    assert.throws(() => decodeHardState(patched(44, 5)), /slot 2 accepted in round 5, above the promised round 4/);
    assert.throws(() => decodeHardState(patched(32, 9)), /declares 9 ballot runs, but 16 bytes remain/);
  });
});
