/**
 * The Raft messages and their wire format (little endian).
 *
 *     message      = version u8 (1) | type u8 | flags u8 | sender flags u8 | priority i32 | incarnation u32
 *                    | epoch u64 | body
 *     sender flags = 1: sender is untrusted | 2: sender's disk is stalled
 *
 *     1 append            session u32 | prev index u64 | prev epoch u64 | commit u64 | count u32
 *                         | count x (kind u8 | epoch u64 | length u32) | the entries' data, concatenated
 *     2 appendResponse    session u32 | index u64 | hint index u64 | hint epoch u64 | last index u64     flags 1: ok
 *     3 heartbeat         session u32 | to incarnation u32 | round u64 | sent f64 | commit index u64
 *                         | commit epoch u64                            flags 1: wants response | 2: trusted again
 *     4 heartbeatResponse session u32 | round u64 | sent f64 | lease duration ms u32
 *     5 preVote           last index u64 | last epoch u64
 *     6 preVoteResponse   proposed epoch u64                                                         flags 1: granted
 *     7 vote              last index u64 | last epoch u64                                           flags 1: transfer
 *     8 voteResponse      -                                                                          flags 1: granted
 *     9 timeoutNow        -
 *    10 readRequest       token u64
 *    11 readResponse      token u64 | index u64                                                          flags 1: ok
 *
 * A pre-vote carries the sender's current epoch. The epoch that it proposes is one higher.
 */

import { ByteReader, ByteWriter, DecodeError } from "../bytes.ts";
import { entryHeaderSize, finishWithEntries, readEntries } from "../common/entry-codec.ts";
import type { Entry } from "../engine.ts";

/** The header fields that describe the sender of every message. */
export interface Envelope {
  readonly epoch: number;
  /** A random nonzero number chosen at startup, which lets peers detect that the sender has restarted. */
  readonly incarnation: number;
  /** The sender's election priority. Members with a higher one are preferred as leader. */
  readonly priority: number;
  /** True if the sender may have lost entries that it acknowledged. */
  readonly untrusted: boolean;
  /** True if the sender's disk is stalled. */
  readonly stalled: boolean;
}

export interface AppendMessage {
  readonly type: "append";
  /**
   * The leader's replication session with this peer. Incremented whenever the leader detects that the peer has
   * restarted.
   */
  readonly session: number;
  readonly prevIndex: number;
  readonly prevEpoch: number;
  readonly commit: number;
  readonly entries: readonly Entry[];
}

export interface AppendResponse {
  readonly type: "appendResponse";
  /** The `session` of the append, or 0 in the acknowledgement of a snapshot. */
  readonly session: number;
  readonly ok: boolean;
  /** On success, the log matches and is durable up to this index. On rejection, the `prevIndex` that did not match. */
  readonly index: number;
  /**
   * On rejection, the highest index at which the logs may match. `hintEpoch` is the epoch of the follower's entry
   * there.
   */
  readonly hintIndex: number;
  readonly hintEpoch: number;
  /** The follower's last index. */
  readonly lastIndex: number;
}

export interface Heartbeat {
  readonly type: "heartbeat";
  readonly session: number;
  /** The receiver's incarnation as known to the leader, or 0 if it is not known yet. */
  readonly toIncarnation: number;
  /** The number of the leader's latest heartbeat round. */
  readonly round: number;
  /** The send time on the leader's clock. The response echoes it, so that the lease is measured from the send time. */
  readonly sentAt: number;
  readonly commitIndex: number;
  /**
   * The epoch of the entry at `commitIndex`. The peer commits only if its own entry at that index has this epoch, so
   * the leader can send the commit index without knowing the peer's log.
   */
  readonly commitEpoch: number;
  /** False if the heartbeat is sent only to announce the commit index. */
  readonly wantsResponse: boolean;
  /** Tells an untrusted receiver, in incarnation `toIncarnation`, that it has caught up and is trusted again. */
  readonly trusted: boolean;
}

/** Echoes the heartbeat's `session`, `round` and `sentAt`. The last two are 0 in a response to a stale leader. */
export interface HeartbeatResponse {
  readonly type: "heartbeatResponse";
  readonly session: number;
  readonly round: number;
  readonly sentAt: number;
  /**
   * The sender will not help elect another leader for this many ms after receiving the heartbeat. 0 means no lease
   * promise.
   */
  readonly leaseDurationMs: number;
}

export interface VoteRequest<T extends "preVote" | "vote" = "preVote" | "vote"> {
  readonly type: T;
  readonly lastIndex: number;
  readonly lastEpoch: number;
  /** True if the leader requested this election (leadership transfer). */
  readonly transfer: boolean;
}

export type Message =
  | AppendMessage
  | AppendResponse
  | Heartbeat
  | HeartbeatResponse
  | VoteRequest<"preVote">
  | VoteRequest<"vote">
  | { readonly type: "preVoteResponse"; readonly proposedEpoch: number; readonly granted: boolean }
  | { readonly type: "voteResponse"; readonly granted: boolean }
  | { readonly type: "timeoutNow" }
  | { readonly type: "readRequest"; readonly token: number }
  | { readonly type: "readResponse"; readonly token: number; readonly index: number; readonly ok: boolean };

const version = 1;
/**
 * The highest epoch that the decoder accepts. Elections never reach it, and it leaves enough margin that incrementing
 * an accepted epoch still gives a safe integer.
 */
const maxEpoch = 2 ** 52;
const headerSize = 20;

export const typeNumbers: { readonly [T in Message["type"]]: number } = {
  append: 1,
  appendResponse: 2,
  heartbeat: 3,
  heartbeatResponse: 4,
  preVote: 5,
  preVoteResponse: 6,
  vote: 7,
  voteResponse: 8,
  timeoutNow: 9,
  readRequest: 10,
  readResponse: 11,
};

function writeHeader(envelope: Envelope, type: Message["type"], flags: number, bodySize: number): ByteWriter {
  const writer = new ByteWriter(headerSize + bodySize);
  writer.u8(version);
  writer.u8(typeNumbers[type]);
  writer.u8(flags);
  writer.u8((envelope.untrusted ? 1 : 0) | (envelope.stalled ? 2 : 0));
  writer.i32(envelope.priority);
  writer.u32(envelope.incarnation);
  writer.u53(envelope.epoch);
  return writer;
}

/** Encodes a message as buffers to be sent in order. Each entry's data is a separate buffer and is not copied. */
export function encodeMessage(envelope: Envelope, message: Message): Uint8Array[] {
  switch (message.type) {
    case "append":
      return encodeAppend(envelope, message);
    case "appendResponse": {
      const writer = writeHeader(envelope, message.type, message.ok ? 1 : 0, 36);
      writer.u32(message.session);
      writer.u53(message.index);
      writer.u53(message.hintIndex);
      writer.u53(message.hintEpoch);
      writer.u53(message.lastIndex);
      return [writer.finish()];
    }
    case "heartbeat": {
      const writer = writeHeader(
        envelope,
        message.type,
        (message.wantsResponse ? 1 : 0) | (message.trusted ? 2 : 0),
        40,
      );
      writer.u32(message.session);
      writer.u32(message.toIncarnation);
      writer.u53(message.round);
      writer.f64(message.sentAt);
      writer.u53(message.commitIndex);
      writer.u53(message.commitEpoch);
      return [writer.finish()];
    }
    case "heartbeatResponse": {
      const writer = writeHeader(envelope, message.type, 0, 24);
      writer.u32(message.session);
      writer.u53(message.round);
      writer.f64(message.sentAt);
      writer.u32(message.leaseDurationMs);
      return [writer.finish()];
    }
    case "preVote":
    case "vote": {
      const writer = writeHeader(envelope, message.type, message.transfer ? 1 : 0, 16);
      writer.u53(message.lastIndex);
      writer.u53(message.lastEpoch);
      return [writer.finish()];
    }
    case "preVoteResponse": {
      const writer = writeHeader(envelope, message.type, message.granted ? 1 : 0, 8);
      writer.u53(message.proposedEpoch);
      return [writer.finish()];
    }
    case "voteResponse":
      return [writeHeader(envelope, message.type, message.granted ? 1 : 0, 0).finish()];
    case "timeoutNow":
      return [writeHeader(envelope, message.type, 0, 0).finish()];
    case "readRequest": {
      const writer = writeHeader(envelope, message.type, 0, 8);
      writer.u53(message.token);
      return [writer.finish()];
    }
    case "readResponse": {
      const writer = writeHeader(envelope, message.type, message.ok ? 1 : 0, 16);
      writer.u53(message.token);
      writer.u53(message.index);
      return [writer.finish()];
    }
  }
}

function encodeAppend(envelope: Envelope, message: AppendMessage): Uint8Array[] {
  const { entries } = message;
  const writer = writeHeader(envelope, message.type, 0, 32 + entryHeaderSize * entries.length);
  writer.u32(message.session);
  writer.u53(message.prevIndex);
  writer.u53(message.prevEpoch);
  writer.u53(message.commit);
  return finishWithEntries(writer, entries);
}

/**
 * Decodes a message. Entry data is returned as views of `bytes`.
 * @throws DecodeError if the message is malformed, or has an impossible value such as an incarnation of 0.
 */
export function decodeMessage(bytes: Uint8Array): { readonly envelope: Envelope; readonly message: Message } {
  const reader = new ByteReader(bytes);
  const actualVersion = reader.u8();
  if (actualVersion !== version)
    throw new DecodeError(`message version ${actualVersion} is not supported, expected ${version}`);
  const type = reader.u8();
  const flags = reader.u8();
  const senderFlags = reader.u8();
  if (senderFlags > 3) throw new DecodeError(`unknown sender flags ${senderFlags}`);
  const priority = reader.i32();
  const incarnation = reader.u32();
  if (incarnation === 0) throw new DecodeError("incarnation 0 is invalid");
  const epoch = reader.u53();
  if (epoch > maxEpoch) throw new DecodeError(`epoch ${epoch} is out of range`);
  const envelope = {
    epoch,
    incarnation,
    priority,
    untrusted: (senderFlags & 1) !== 0,
    stalled: (senderFlags & 2) !== 0,
  };
  if (flags > (type === typeNumbers.heartbeat ? 3 : 1)) throw new DecodeError(`unknown flags ${flags}`);
  const message = decodeBody(reader, type, flags, epoch);
  reader.end();
  return { envelope, message };
}

function decodeBody(reader: ByteReader, type: number, flags: number, epoch: number): Message {
  const flag = (flags & 1) !== 0;
  switch (type) {
    case typeNumbers.append:
      return decodeAppend(reader, epoch);
    case typeNumbers.appendResponse:
      return {
        type: "appendResponse",
        ok: flag,
        session: reader.u32(),
        index: reader.u53(),
        hintIndex: reader.u53(),
        hintEpoch: reader.u53(),
        lastIndex: reader.u53(),
      };
    case typeNumbers.heartbeat:
      return {
        type: "heartbeat",
        wantsResponse: flag,
        trusted: (flags & 2) !== 0,
        session: reader.u32(),
        toIncarnation: reader.u32(),
        round: reader.u53(),
        sentAt: reader.f64(),
        commitIndex: reader.u53(),
        commitEpoch: reader.u53(),
      };
    case typeNumbers.heartbeatResponse:
      return {
        type: "heartbeatResponse",
        session: reader.u32(),
        round: reader.u53(),
        sentAt: reader.f64(),
        leaseDurationMs: reader.u32(),
      };
    case typeNumbers.preVote:
    case typeNumbers.vote:
      return {
        type: type === typeNumbers.vote ? "vote" : "preVote",
        transfer: flag,
        lastIndex: reader.u53(),
        lastEpoch: reader.u53(),
      };
    case typeNumbers.preVoteResponse:
      return { type: "preVoteResponse", granted: flag, proposedEpoch: reader.u53() };
    case typeNumbers.voteResponse:
      return { type: "voteResponse", granted: flag };
    case typeNumbers.timeoutNow:
      return { type: "timeoutNow" };
    case typeNumbers.readRequest:
      return { type: "readRequest", token: reader.u53() };
    case typeNumbers.readResponse:
      return { type: "readResponse", ok: flag, token: reader.u53(), index: reader.u53() };
    default:
      throw new DecodeError(`unknown message type ${type}`);
  }
}

function decodeAppend(reader: ByteReader, epoch: number): AppendMessage {
  const session = reader.u32();
  const prevIndex = reader.u53();
  const prevEpoch = reader.u53();
  const commit = reader.u53();
  const entries = readEntries(reader, prevIndex, prevEpoch, epoch);
  return { type: "append", session, prevIndex, prevEpoch, commit, entries };
}
