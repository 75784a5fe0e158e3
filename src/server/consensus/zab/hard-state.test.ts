import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "../bytes.ts";
import { createMembership } from "../membership.ts";
import { genesis } from "./genesis.ts";
import { decodeHardState, emptyHardState, encodeHardState } from "./hard-state.ts";

describe("hard state", () => {
  it("round-trips through encoding and decoding", async () => {
    const epochs = fc
      .tuple(fc.nat(2 ** 40), fc.nat(2 ** 40))
      .map(([a, b]) => [Math.min(a, b), Math.max(a, b)] as const);
    await fc.assert(
      fc.property(
        epochs,
        fc.bigInt(0n, 2n ** 64n - 1n),
        fc.nat(),
        fc.boolean(),
        fc.nat(0xffffffff),
        ([currentEpoch, acceptedEpoch], acceptedFrom, commit, untrusted, leaseDurationMs) => {
          const state = { acceptedEpoch, acceptedFrom, currentEpoch, commit, untrusted, leaseDurationMs };
          assert.deepEqual(decodeHardState(encodeHardState(state)), state);
        },
      ),
    );
  });

  it("rejects malformed bytes with a descriptive DecodeError", () => {
    const validBytes = encodeHardState(emptyHardState);
    const withByte = (offset: number, value: number): Uint8Array =>
      validBytes.map((byte, i) => (i === offset ? value : byte));
    // Byte 0 is the version, byte 1 the flags, and byte 18 the low byte of the current epoch.
    assert.throws(() => decodeHardState(withByte(0, 2)), /version 2 is not supported/);
    assert.throws(() => decodeHardState(withByte(1, 2)), /unknown flags 2/);
    assert.throws(() => decodeHardState(withByte(18, 1)), /current epoch 1 is above the accepted epoch 0/);
    assert.throws(() => decodeHardState(validBytes.subarray(1)), DecodeError);
    assert.throws(() => decodeHardState(new Uint8Array([...validBytes, 0])), DecodeError);
  });
});

describe("genesis", () => {
  it("creates a single committed entry in epoch 1, and requires a voter", () => {
    const { state, entries } = genesis(createMembership([1n, 2n]), new Uint8Array([5]));
    assert.deepEqual(decodeHardState(state), { ...emptyHardState, acceptedEpoch: 1, currentEpoch: 1, commit: 1 });
    assert.deepEqual(
      entries.map(({ epoch, index }) => [epoch, index]),
      [[1, 1]],
    );
    assert.throws(() => genesis(createMembership([]), new Uint8Array(0)), /no voter/);
  });
});
