import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { DecodeError } from "../bytes.ts";
import { EntryKind } from "../engine.ts";
import { createMembership, encodeMembershipEntry } from "../membership.ts";
import { concatBytes } from "../testing/cluster.ts";
import { decodeMessage, encodeMessage } from "./codec.ts";
import { paxosInspector } from "./inspect.ts";
import type { Envelope, Message } from "./messages.ts";
import { change, command, noop } from "./testing/harness.ts";

const envelope: Envelope = { round: 9, incarnation: 5, priority: -3, untrusted: false, stalled: true, phase2: 2 };
const hole = { epoch: 3, index: 7, kind: EntryKind.hole, data: new Uint8Array(0) };
const membershipEntry = change(4, 8, createMembership([1n, 2n, 3n]));

const messages: readonly Message[] = [
  {
    type: "accept",
    session: 2,
    firstSlot: 7,
    decided: 6,
    entries: [command(3, 7, "abc"), membershipEntry, noop(9, 9)],
  },
  { type: "accept", session: 2, firstSlot: 7, decided: 6, entries: [] },
  { type: "accepted", session: 4, lastContiguous: 99 },
  {
    type: "heartbeat",
    session: 1,
    toIncarnation: 8,
    heartbeatSeq: 77,
    sentAt: 1.5,
    decided: 12,
    wantsResponse: true,
    trusted: true,
  },
  {
    type: "heartbeatResponse",
    session: 1,
    heartbeatSeq: 77,
    sentAt: 1.5,
    leaseDurationMs: 1000,
    lastContiguous: 12,
    firstAfterGap: 15,
  },
  { type: "preVote", firstSlot: 13 },
  { type: "preVoteResponse", requestedRound: 10, granted: true },
  { type: "prepare", firstSlot: 13, transfer: true },
  {
    type: "promise",
    firstSlot: 5,
    decided: 6,
    replySeq: 3,
    partIndex: 1,
    partCount: 2,
    partFirstSlot: 6,
    slots: [
      { entry: command(3, 6), round: 0 },
      { entry: hole, round: 0 },
      { entry: membershipEntry, round: 8 },
    ],
  },
  { type: "nack", requestedRound: 9 },
  { type: "timeoutNow" },
  { type: "readRequest", token: 2 ** 50 },
  { type: "readResponse", token: 3, index: 12, ok: false },
];

function bytesOf(message: Message, overrides: Partial<Envelope> = {}): Uint8Array {
  return concatBytes(encodeMessage({ ...envelope, ...overrides }, message));
}

describe("Paxos messages", () => {
  it("round-trip through the codec", () => {
    for (const message of messages) assert.deepEqual(decodeMessage(bytesOf(message)), { envelope, message });
  });

  it("are encoded without copying entry data", () => {
    const entry = command(3, 7, "a long value");
    const pieces = encodeMessage(envelope, { type: "accept", session: 1, firstSlot: 7, decided: 0, entries: [entry] });
    assert.equal(pieces[1], entry.data);
  });

  it("fail to decode with DecodeError if truncated, extended or random, and cause no other kind of error if a byte is corrupted", async () => {
    for (const message of messages) {
      const bytes = bytesOf(message);
      for (let size = 0; size < bytes.length; size++) {
        assert.throws(
          () => decodeMessage(bytes.subarray(0, size)),
          DecodeError,
          `${message.type} truncated to ${size}`,
        );
      }
      assert.throws(() => decodeMessage(concatBytes([bytes, new Uint8Array(1)])), DecodeError);
    }
    await fc.assert(
      fc.property(fc.constantFrom(...messages), fc.nat(), fc.nat({ max: 255 }), (message, at, value) => {
        const bytes = bytesOf(message);
        bytes[at % bytes.length] = value;
        try {
          decodeMessage(bytes);
        } catch (error) {
          assert.ok(error instanceof DecodeError, String(error));
        }
      }),
      { numRuns: 2000 },
    );
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
        assert.throws(() => decodeMessage(bytes), DecodeError);
      }),
    );
  });

  it("are rejected with a specific error if no correct engine would send them", () => {
    const joint = { voters: [1n], outgoing: [2n], learners: [], learnersNext: [] };
    const jointEntry = {
      ...membershipEntry,
      data: encodeMembershipEntry({ membership: joint, context: new Uint8Array(0) }),
    };
    const accept = { type: "accept", session: 1, firstSlot: 7, decided: 0 } as const;
    const promise = {
      type: "promise",
      firstSlot: 5,
      decided: 6,
      replySeq: 1,
      partIndex: 0,
      partCount: 1,
      partFirstSlot: 5,
    } as const;
    const invalidMessages: [Message, RegExp][] = [
      [{ ...accept, entries: [command(4, 7), command(3, 8)] }, /epoch 3 is lower than the previous entry's epoch 4/],
      [{ ...accept, entries: [command(10, 7)] }, /epoch 10 is higher than the message's round 9/],
      [{ ...accept, entries: [hole] }, /unknown entry kind 4/],
      [{ ...accept, firstSlot: 8, entries: [jointEntry] }, /slot 8 contains a joint membership/],
      [{ ...accept, firstSlot: 0, entries: [] }, /slot 0/],
      [{ ...promise, partIndex: 1, slots: [] }, /invalid promise part index 1 or part count 1/],
      [{ ...promise, partFirstSlot: 4, slots: [] }, /starts at slot 4, before the first requested slot 5/],
      [
        { ...promise, partFirstSlot: 7, slots: [{ entry: command(3, 7), round: 9 }] },
        /promise for round 9 cannot report .* accepted in round 9/,
      ],
      [
        { ...promise, partFirstSlot: 7, slots: [{ entry: command(3, 7), round: 0 }] },
        /undecided slot 7 cannot have entry kind 1 .* round 0/,
      ],
      [
        { ...promise, partFirstSlot: 7, slots: [{ entry: hole, round: 2 }] },
        /undecided slot 7 cannot have entry kind 4 .* round 2/,
      ],
      [
        { ...promise, partFirstSlot: 6, slots: [{ entry: { ...hole, index: 6 }, round: 0 }] },
        /: decided slot 6 cannot have entry kind 4/,
      ],
    ];
    for (const [message, expected] of invalidMessages) {
      assert.throws(() => decodeMessage(bytesOf(message)), expected);
    }
    assert.throws(() => decodeMessage(bytesOf(messages[0] as Message, { incarnation: 0 })), /incarnation 0/);
    assert.throws(() => decodeMessage(bytesOf(messages[0] as Message, { round: 2 ** 53 - 1 })), /out of range/);
    // A joining member is in round 0, and would treat values accepted in that round as holes.
    const roundZeroAccept = { ...accept, decided: 8, entries: [command(0, 7)] };
    assert.throws(() => decodeMessage(bytesOf(roundZeroAccept, { round: 0 })), /round 0 cannot have a leader/);
  });

  it("can be decoded by the inspector", () => {
    const inspect = (message: Message): object => {
      const { type, epoch, ...rest } = paxosInspector.message(bytesOf(message)) ?? { type: "", epoch: 0 };
      assert.deepEqual([type, epoch], [message.type, 9]);
      return Object.fromEntries(Object.entries(rest).filter(([, value]) => value !== null && value !== 0));
    };
    assert.deepEqual(messages.map(inspect), [
      { lastEntry: 9 },
      { lastEntry: 6 },
      { durableIndex: 99 },
      {},
      { leaseDurationMs: 1000 },
      {},
      {},
      { vote: "sender" },
      { vote: "receiver" },
      {},
      {},
      {},
      {},
    ]);
    assert.equal(paxosInspector.message(new Uint8Array(3)), null);
    assert.equal(paxosInspector.state(new Uint8Array(3)), null);
  });
});
