import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "../bytes.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { createMembership, encodeMembershipEntry } from "../membership.ts";
import { concatBytes } from "../testing/cluster.ts";
import { command } from "../testing/raft-harness.ts";
import { decodeMessage, type Envelope, encodeMessage, type Message } from "./messages.ts";

const nat = fc.nat({ max: 2 ** 40 });
const u32 = fc.nat({ max: 0xffffffff });
const envelope: fc.Arbitrary<Envelope> = plainRecord({
  epoch: fc.integer({ min: 10, max: 2 ** 50 }),
  incarnation: fc.integer({ min: 1, max: 0xffffffff }),
  priority: fc.integer({ min: -(2 ** 31), max: 2 ** 31 - 1 }),
  untrusted: fc.boolean(),
  stalled: fc.boolean(),
});
const append = fc
  .tuple(u32, fc.nat(1000), nat, fc.array(fc.tuple(fc.nat(3), fc.uint8Array({ maxLength: 20 })), { maxLength: 5 }))
  .map(([session, prevIndex, commit, list]): Message => {
    let epoch = 2;
    const entries = list.map(([step, data], i): Entry => {
      epoch = Math.min(10, epoch + step);
      const kind = data.length === 0 ? EntryKind.noop : EntryKind.command;
      return { epoch, index: prevIndex + i + 1, kind, data };
    });
    return { type: "append", session, prevIndex, prevEpoch: 2, commit, entries };
  });
const message: fc.Arbitrary<Message> = fc.oneof(
  append,
  plainRecord({
    type: fc.constant("appendResponse" as const),
    session: u32,
    ok: fc.boolean(),
    index: nat,
    hintIndex: nat,
    hintEpoch: nat,
    lastIndex: nat,
  }),
  plainRecord({
    type: fc.constant("heartbeat" as const),
    session: u32,
    toIncarnation: u32,
    round: nat,
    sentAt: fc.double({ noNaN: true, noDefaultInfinity: true }),
    commitIndex: nat,
    commitEpoch: nat,
    wantsResponse: fc.boolean(),
    trusted: fc.boolean(),
  }),
  plainRecord({
    type: fc.constant("heartbeatResponse" as const),
    session: u32,
    round: nat,
    sentAt: fc.double({ noNaN: true, noDefaultInfinity: true }),
    leaseDurationMs: u32,
  }),
  plainRecord({
    type: fc.constantFrom("preVote" as const, "vote" as const),
    lastIndex: nat,
    lastEpoch: nat,
    transfer: fc.boolean(),
  }),
  plainRecord({ type: fc.constant("preVoteResponse" as const), proposedEpoch: nat, granted: fc.boolean() }),
  plainRecord({ type: fc.constant("voteResponse" as const), granted: fc.boolean() }),
  plainRecord({ type: fc.constant("timeoutNow" as const) }),
  plainRecord({ type: fc.constant("readRequest" as const), token: nat }),
  plainRecord({ type: fc.constant("readResponse" as const), token: nat, index: nat, ok: fc.boolean() }),
);

const sampleEnvelope: Envelope = { epoch: 9, incarnation: 1, priority: 0, untrusted: false, stalled: false };

/**
 * Generates records with the normal object prototype, like decoded objects. By default, fast-check's records may have
 * none.
 */
function plainRecord<T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> {
  return fc.record(model, { noNullPrototype: true }) as fc.Arbitrary<T>;
}

describe("messages", () => {
  it("round-trip through encoding and decoding", async () => {
    await fc.assert(
      fc.property(envelope, message, (e, m) => {
        assert.deepEqual(decodeMessage(concatBytes(encodeMessage(e, m))), { envelope: e, message: m });
      }),
      { numRuns: 400 },
    );
  });

  it("are encoded and decoded without copying entry data", () => {
    const entries = [
      command(3, 5),
      { epoch: 4, index: 6, kind: EntryKind.noop, data: new Uint8Array(0) },
      command(4, 7),
    ];
    const pieces = encodeMessage(sampleEnvelope, {
      type: "append",
      session: 1,
      prevIndex: 4,
      prevEpoch: 3,
      commit: 2,
      entries,
    });
    assert.equal(pieces.length, 3);
    assert.equal(pieces[1], entries[0]?.data);
    assert.equal(pieces[2], entries[2]?.data);
    const bytes = concatBytes(pieces);
    const { message: decoded } = decodeMessage(bytes);
    assert.ok(decoded.type === "append" && decoded.entries[0]?.data.buffer === bytes.buffer);
  });

  it("are rejected with DecodeError if truncated or followed by extra bytes", async () => {
    await fc.assert(
      fc.property(envelope, message, fc.nat(), (e, m, cut) => {
        const bytes = concatBytes(encodeMessage(e, m));
        assert.throws(() => decodeMessage(bytes.subarray(0, cut % bytes.length)), DecodeError);
        assert.throws(() => decodeMessage(new Uint8Array([...bytes, 0])), DecodeError);
      }),
    );
  });

  it("are either decoded or rejected with DecodeError if any byte is changed", async () => {
    await fc.assert(
      fc.property(envelope, message, fc.nat(), fc.nat(255), (e, m, at, value) => {
        const bytes = concatBytes(encodeMessage(e, m));
        bytes[at % bytes.length] = value;
        try {
          decodeMessage(bytes);
        } catch (error) {
          assert.ok(error instanceof DecodeError, String(error));
        }
      }),
      { numRuns: 1000 },
    );
  });

  const encodedAppend = (entries: readonly Entry[], prevEpoch = 2): Uint8Array =>
    concatBytes(
      encodeMessage(sampleEnvelope, { type: "append", session: 1, prevIndex: 4, prevEpoch, commit: 0, entries }),
    );

  it("are rejected if their entries have impossible epochs or an invalid membership", () => {
    assert.throws(() => decodeMessage(encodedAppend([command(10, 5)])), /entry epoch 10 is out of range \[2, 9\]/);
    assert.throws(
      () => decodeMessage(encodedAppend([command(5, 5), command(4, 6)])),
      /entry epoch 4 is out of range \[5,/,
    );
    assert.throws(() => decodeMessage(encodedAppend([], 10)), /previous entry epoch 10 exceeds the message epoch/);
    const garbage = { ...command(5, 5), kind: EntryKind.membership };
    assert.throws(() => decodeMessage(encodedAppend([garbage])), DecodeError);
    const data = encodeMembershipEntry({ membership: createMembership([1n]), context: new Uint8Array(0) });
    decodeMessage(encodedAppend([{ ...garbage, data }]));
  });

  it("are rejected before allocation if the entry count exceeds the message size", () => {
    const bytes = encodedAppend([command(5, 5)]);
    // The entry count is at offset 28 of the body, which follows the 20-byte header.
    new DataView(bytes.buffer).setUint32(20 + 28, 0xffffffff, true);
    assert.throws(() => decodeMessage(bytes), /4294967295 entries do not fit/);
  });

  it("are rejected for an unknown version, type or flag, a zero incarnation, or an epoch out of range", () => {
    const bytes = concatBytes(encodeMessage(sampleEnvelope, { type: "timeoutNow" }));
    const withByte = (at: number, value: number): Uint8Array => bytes.map((byte, i) => (i === at ? value : byte));
    // Header offsets: version 0, type 1, flags 2, sender flags 3, incarnation 8 to 11, epoch 12 to 19.
    assert.throws(() => decodeMessage(withByte(0, 2)), /version 2/);
    assert.throws(() => decodeMessage(withByte(1, 99)), /message type 99/);
    assert.throws(() => decodeMessage(withByte(2, 2)), /unknown flags 2/);
    assert.throws(() => decodeMessage(withByte(3, 4)), /unknown sender flags 4/);
    assert.throws(() => decodeMessage(withByte(8, 0)), /incarnation 0/);
    assert.throws(() => decodeMessage(withByte(18, 0x11)), /out of range/);
  });
});
