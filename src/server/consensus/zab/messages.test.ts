import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "../bytes.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { createMembership, encodeMembershipEntry } from "../membership.ts";
import { concatBytes } from "../testing/cluster.ts";
import { decodeMessage, type Envelope, encodeMessage, type Message } from "./messages.ts";
import { command } from "./testing/harness.ts";

const nat = fc.nat({ max: 2 ** 40 });
const u32 = fc.nat({ max: 0xffffffff });
const i32 = fc.integer({ min: -(2 ** 31), max: 2 ** 31 - 1 });
const id = fc.bigInt(0n, 2n ** 64n - 1n);
const time = fc.double({ noNaN: true, noDefaultInfinity: true });
const position = plainRecord({ index: nat, epoch: nat });
const history = plainRecord({ epoch: nat, last: position });
const envelope: fc.Arbitrary<Envelope> = plainRecord({
  epoch: fc.integer({ min: 10, max: 2 ** 50 }),
  incarnation: fc.integer({ min: 1, max: 0xffffffff }),
  priority: i32,
  untrusted: fc.boolean(),
  stalled: fc.boolean(),
  isEstablishedLeader: fc.boolean(),
});
const propose = fc
  .record({
    session: u32,
    toIncarnation: u32,
    counter: nat,
    prevIndex: fc.nat(1000),
    commit: nat,
    newLeader: fc.boolean(),
    list: fc.array(fc.tuple(fc.nat(3), fc.uint8Array({ maxLength: 20 })), { maxLength: 5 }),
  })
  .map(({ list, ...rest }): Message => {
    let epoch = 2;
    const entries = list.map(([step, data], i): Entry => {
      epoch = Math.min(10, epoch + step);
      const kind = data.length === 0 ? EntryKind.noop : EntryKind.command;
      return { epoch, index: rest.prevIndex + i + 1, kind, data };
    });
    return { type: "propose", ...rest, prevEpoch: 2, entries };
  });
const message: fc.Arbitrary<Message> = fc.oneof(
  propose,
  plainRecord({
    type: fc.constant("notification" as const),
    round: nat,
    vote: plainRecord({ leader: id, history, priority: i32 }),
    hasLeader: fc.boolean(),
  }),
  plainRecord({ type: fc.constant("followerInfo" as const), session: u32, rejected: fc.boolean() }),
  plainRecord({ type: fc.constant("leaderInfo" as const), session: u32, transfer: fc.boolean() }),
  plainRecord({ type: fc.constant("ackEpoch" as const), session: u32, history, countsTowardQuorum: fc.boolean() }),
  plainRecord({ type: fc.constant("ack" as const), session: u32, ok: fc.boolean(), adopted: fc.boolean(), position }),
  plainRecord({
    type: fc.constant("ping" as const),
    session: u32,
    toIncarnation: u32,
    round: nat,
    sentAt: time,
    commitIndex: nat,
    commitEpoch: nat,
    expectedCount: nat,
    wantsResponse: fc.boolean(),
    trusted: fc.boolean(),
  }),
  plainRecord({ type: fc.constant("pong" as const), session: u32, round: nat, sentAt: time, leaseDurationMs: u32 }),
  plainRecord({ type: fc.constant("timeoutNow" as const) }),
  plainRecord({ type: fc.constant("readRequest" as const), token: nat }),
  plainRecord({ type: fc.constant("readResponse" as const), token: nat, index: nat, ok: fc.boolean() }),
);

const sampleEnvelope: Envelope = {
  epoch: 9,
  incarnation: 1,
  priority: 0,
  untrusted: false,
  stalled: false,
  isEstablishedLeader: true,
};
const stream = { session: 1, toIncarnation: 2, counter: 3, commit: 0, newLeader: false } as const;

/** Like `fc.record`, but never generates objects with a null prototype, which would not equal the decoded objects. */
function plainRecord<T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> {
  return fc.record(model, { noNullPrototype: true }) as fc.Arbitrary<T>;
}

describe("messages", () => {
  it("round-trip through encoding and decoding", async () => {
    await fc.assert(
      fc.property(envelope, message, (header, body) => {
        assert.deepEqual(decodeMessage(concatBytes(encodeMessage(header, body))), { envelope: header, message: body });
      }),
    );
  });

  it("are encoded without copying entry payloads", () => {
    const entry = command(2, 2, "as it is");
    const pieces = encodeMessage(sampleEnvelope, {
      type: "propose",
      ...stream,
      prevIndex: 1,
      prevEpoch: 1,
      entries: [entry],
    });
    assert.equal(pieces[1], entry.data);
  });

  it("decoding arbitrary bytes throws no error other than DecodeError", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 120 }), (bytes) => {
        try {
          decodeMessage(bytes);
        } catch (error) {
          assert.ok(error instanceof DecodeError, String(error));
        }
      }),
    );
  });

  it("are rejected if truncated or extended, and cause no error other than DecodeError if corrupted", async () => {
    await fc.assert(
      fc.property(envelope, message, fc.nat(), fc.nat(255), (header, body, offset, value) => {
        const bytes = concatBytes(encodeMessage(header, body));
        assert.throws(() => decodeMessage(bytes.subarray(0, offset % bytes.length)), DecodeError);
        assert.throws(() => decodeMessage(new Uint8Array([...bytes, 0])), DecodeError);
        const corrupted = Uint8Array.from(bytes, (byte, i) => (i === offset % bytes.length ? value : byte));
        try {
          decodeMessage(corrupted);
        } catch (error) {
          assert.ok(error instanceof DecodeError, String(error));
        }
      }),
    );
  });

  it("are rejected if they contain an impossible value, such as entry epochs out of order or an unknown flag", () => {
    const base = { type: "propose", ...stream, prevIndex: 1, prevEpoch: 3 } as const;
    const assertRejected = (entries: readonly Entry[], pattern: RegExp, header: Partial<Envelope> = {}): void => {
      const bytes = concatBytes(encodeMessage({ ...sampleEnvelope, ...header }, { ...base, entries }));
      assert.throws(() => decodeMessage(bytes), pattern);
    };
    assertRejected([command(2, 2)], /entry epoch 2 is out of range \[3,/);
    assertRejected([command(4, 2), command(3, 3)], /entry epoch 3 is out of range \[4,/);
    assertRejected([command(10, 2)], /entry epoch 10 is out of range \[3, 9\]/);
    assertRejected([], /previous entry epoch 3 exceeds the message epoch 2/, { epoch: 2 });
    assertRejected([], /incarnation 0/, { incarnation: 0 });
    assertRejected([], /epoch 9007199254740991 is out of range/, { epoch: Number.MAX_SAFE_INTEGER });
    assertRejected([{ ...command(3, 2), kind: EntryKind.membership }], /./);
    const membership = encodeMembershipEntry({ membership: createMembership([1n]), context: new Uint8Array(0) });
    const validMessage = encodeMessage(sampleEnvelope, {
      ...base,
      entries: [{ epoch: 3, index: 2, kind: EntryKind.membership, data: membership }],
    });
    assert.equal(decodeMessage(concatBytes(validMessage)).message.type, "propose");
    const pong = concatBytes(
      encodeMessage(sampleEnvelope, { type: "pong", session: 1, round: 1, sentAt: 0, leaseDurationMs: 0 }),
    );
    const typeOffset = 1;
    const flagsOffset = 2;
    pong[flagsOffset] = 1;
    assert.throws(() => decodeMessage(pong), /unknown flags 1/);
    pong[typeOffset] = 77;
    assert.throws(() => decodeMessage(pong), /unknown message type 77/);
  });
});
