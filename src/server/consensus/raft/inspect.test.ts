import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import type { InspectedMessage } from "../inspect.ts";
import { command } from "../testing/raft-harness.ts";
import { emptyHardState, encodeHardState } from "./hard-state.ts";
import { raftInspector } from "./inspect.ts";
import { encodeMessage, type Message } from "./messages.ts";

const epoch = 2 ** 40 + 3;
const encodeFirstBuffer = (message: Message): Uint8Array =>
  encodeMessage({ epoch, incarnation: 9, priority: -1, untrusted: true, stalled: false }, message)[0] as Uint8Array;
const defaults = { vote: null, lastEntry: 0, durableIndex: 0, durableIndexEpoch: null, leaseDurationMs: 0 } as const;
const largeIndex = 2 ** 45 + 7;

describe("raftInspector", () => {
  it("reads a message's claims about its sender's durable state from the first buffer of the encoded message", () => {
    const cases: [Message, Partial<InspectedMessage>][] = [
      [{ type: "voteResponse", granted: true }, { vote: "receiver" }],
      [{ type: "voteResponse", granted: false }, {}],
      [
        { type: "vote", lastIndex: largeIndex, lastEpoch: 5, transfer: true },
        { vote: "sender", durableIndex: largeIndex, durableIndexEpoch: 5 },
      ],
      [{ type: "preVote", lastIndex: largeIndex, lastEpoch: 5, transfer: false }, {}],
      [{ type: "preVoteResponse", proposedEpoch: 4, granted: true }, {}],
      [
        { type: "appendResponse", session: 1, ok: true, index: largeIndex, hintIndex: 0, hintEpoch: 0, lastIndex: 9 },
        { durableIndex: largeIndex },
      ],
      [
        { type: "appendResponse", session: 1, ok: false, index: largeIndex, hintIndex: 0, hintEpoch: 0, lastIndex: 9 },
        {},
      ],
      [
        {
          type: "append",
          session: 1,
          prevIndex: largeIndex,
          prevEpoch: 1,
          commit: 1,
          entries: [command(2, 8), command(2, 9)],
        },
        { lastEntry: largeIndex + 2 },
      ],
      [
        { type: "heartbeatResponse", session: 1, round: 2, sentAt: 0.5, leaseDurationMs: 900 },
        { leaseDurationMs: 900 },
      ],
      [{ type: "timeoutNow" }, {}],
    ];
    for (const [message, expected] of cases) {
      assert.deepEqual(raftInspector.message(encodeFirstBuffer(message)), {
        ...defaults,
        type: message.type,
        epoch,
        ...expected,
      });
    }
  });

  it("reads the epoch, vote and lease promise from a hard state", () => {
    const state = { ...emptyHardState, epoch, vote: 3n, leaseDurationMs: 8 };
    assert.deepEqual(raftInspector.state(encodeHardState(state)), state);
  });

  it("reads an append that has no entries", () => {
    const bytes = encodeFirstBuffer({ type: "append", session: 1, prevIndex: 7, prevEpoch: 1, commit: 7, entries: [] });
    assert.equal(raftInspector.message(bytes)?.lastEntry, 7);
  });

  it("never throws on arbitrary bytes, and returns null for truncated input", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 70 }), (bytes) => {
        raftInspector.state(bytes);
        const inspected = raftInspector.message(bytes);
        assert.ok(inspected === null || bytes.length >= 20, "a message has at least a 20-byte header");
      }),
    );
    const vote = encodeFirstBuffer({ type: "vote", lastIndex: 1, lastEpoch: 1, transfer: false });
    assert.equal(raftInspector.message(vote.subarray(0, vote.length - 1)), null);
    assert.equal(raftInspector.state(new Uint8Array(3)), null);
  });
});
