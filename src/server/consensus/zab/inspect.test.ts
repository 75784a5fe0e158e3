import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import type { InspectedMessage } from "../inspect.ts";
import { emptyHardState, encodeHardState } from "./hard-state.ts";
import { zabInspector } from "./inspect.ts";
import { type Envelope, encodeMessage, type Message } from "./messages.ts";
import { command } from "./testing/harness.ts";

const epoch = 2 ** 40 + 3;
const envelope: Envelope = {
  epoch,
  incarnation: 9,
  priority: -1,
  untrusted: true,
  stalled: false,
  isEstablishedLeader: false,
};
/** Encodes a message and returns its first buffer, which holds everything except entry payloads. */
const firstBuffer = (message: Message, isEstablishedLeader = false): Uint8Array =>
  encodeMessage({ ...envelope, isEstablishedLeader }, message)[0] as Uint8Array;
const defaults = { vote: null, lastEntry: 0, durableIndex: 0, durableIndexEpoch: null, leaseDurationMs: 0 } as const;
const largeIndex = 2 ** 45 + 7;

describe("inspecting Zab messages and state", () => {
  it("reads a message's vote, log position and lease promise from its first buffer", () => {
    const history = { epoch: 4, last: { epoch: 3, index: largeIndex } };
    const position = { index: largeIndex, epoch: 0 };
    const stream = { session: 1, toIncarnation: 2, counter: 3, prevEpoch: 1, commit: 1, newLeader: true };
    const cases: [Message, Partial<InspectedMessage>][] = [
      [
        { type: "ackEpoch", session: 1, history, countsTowardQuorum: true },
        { vote: "receiver", durableIndex: largeIndex, durableIndexEpoch: 3 },
      ],
      [
        { type: "ackEpoch", session: 1, history, countsTowardQuorum: false },
        { durableIndex: largeIndex, durableIndexEpoch: 3 },
      ],
      [{ type: "leaderInfo", session: 1, transfer: true }, { vote: "sender" }],
      [
        { type: "propose", ...stream, prevIndex: largeIndex, entries: [command(2, 8), command(2, 9)] },
        { lastEntry: largeIndex + 2 },
      ],
      [{ type: "ack", session: 1, ok: true, adopted: true, position }, { durableIndex: largeIndex }],
      [{ type: "ack", session: 1, ok: false, adopted: false, position }, {}],
      [{ type: "pong", session: 1, round: 2, sentAt: 0.5, leaseDurationMs: 900 }, { leaseDurationMs: 900 }],
      [{ type: "timeoutNow" }, {}],
    ];
    for (const [message, fields] of cases) {
      assert.deepEqual(zabInspector.message(firstBuffer(message)), {
        ...defaults,
        type: message.type,
        epoch,
        ...fields,
      });
    }
    assert.equal(
      zabInspector.message(firstBuffer({ type: "leaderInfo", session: 1, transfer: false }, true))?.vote,
      null,
    );
  });

  it("reads the accepted epoch, its proposer and the lease promise from the hard state", () => {
    const state = { ...emptyHardState, acceptedEpoch: epoch, acceptedFrom: 3n, currentEpoch: 2, leaseDurationMs: 8 };
    assert.deepEqual(zabInspector.state(encodeHardState(state)), { epoch, vote: 3n, leaseDurationMs: 8 });
  });

  it("never throws on arbitrary bytes, and returns null for truncated input", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 70 }), (bytes) => {
        zabInspector.state(bytes);
        const inspected = zabInspector.message(bytes);
        assert.ok(inspected === null || bytes.length >= 20);
      }),
    );
    const pong = firstBuffer({ type: "pong", session: 1, round: 1, sentAt: 0, leaseDurationMs: 0 });
    assert.equal(zabInspector.message(pong.subarray(0, pong.length - 1)), null);
    assert.equal(zabInspector.state(new Uint8Array(3)), null);
  });
});
