/**
 * Zab messages and their wire format (little endian).
 *
 *     message = version u8 (1) | type u8 | flags u8 | sender u8 | priority i32 | incarnation u32 | epoch u64 | body
 *     sender  = 1: untrusted | 2: disk is stalled | 4: established leader of `epoch`
 *     epoch   = the sender's accepted epoch; for a leader or prospective leader, its own epoch
 *     history = current epoch u64 | last entry's epoch u64 | last entry's index u64
 *
 *     1 notification  round u64 | leader u64 | priority i32 | history           flags 1: hasLeader (not looking)
 *     2 followerInfo  session u32                              flags 1: the receiver's epoch is rejected
 *     3 leaderInfo    session u32                              flags 1: leadership transfer
 *     4 ackEpoch      session u32 | history                    flags 1: counts towards the quorum
 *     5 propose       session u32 | to incarnation u32 | counter u64 | prev index u64 | prev epoch u64 | commit u64
 *                     | count u32 | count x (kind u8 | epoch u64 | length u32) | concatenated data
 *                                                              flags 1: NEWLEADER, the history ends here
 *     6 ack           session u32 | index u64 | epoch u64      flags 1: ok | 2: the sender adopted the epoch
 *     7 ping          session u32 | to incarnation u32 | round u64 | sent at f64 | commit index u64 | commit epoch u64
 *                     | expected count u64                     flags 1: response requested | 2: trusted again
 *     8 pong          session u32 | round u64 | sent at f64 | lease duration ms u32
 *     9 timeoutNow    -
 *    10 readRequest   token u64
 *    11 readResponse  token u64 | index u64                    flags 1: ok
 *
 * Mapping to the specification:
 * - A notification that votes for its receiver is FOLLOWERINFO (CEPOCH), because it carries the voter's accepted epoch.
 * - leaderInfo is LEADERINFO (NEWEPOCH).
 * - The first propose of a session is DIFF or TRUNC.
 * - The commit index in propose and ping is COMMIT or INFORM.
 * - The first ping that follows the acknowledgement of NEWLEADER is UPTODATE (COMMIT-LD).
 */

import type { MemberId } from "../../../environment.ts";
import { ByteReader, ByteWriter, DecodeError } from "../bytes.ts";
import { entryHeaderSize, finishWithEntries, readEntries } from "../common/entry-codec.ts";
import type { Entry, Position } from "../engine.ts";
import type { History } from "./history.ts";

/** The sender information included in every message. */
export interface Envelope {
  /** The sender's accepted epoch. */
  readonly epoch: number;
  /** A random number chosen at startup, which lets peers detect a restart. Never 0. */
  readonly incarnation: number;
  /** The sender's election priority. */
  readonly priority: number;
  /** The sender may have lost entries that it acknowledged. */
  readonly untrusted: boolean;
  /** The sender's disk is stalled. */
  readonly stalled: boolean;
  /** The sender is the established leader of `epoch`. */
  readonly isEstablishedLeader: boolean;
}

/** A member's choice of leader. */
export interface Vote {
  /** The candidate, or 0n for an empty vote. In an empty vote, `history` is the voter's own. */
  readonly leader: MemberId;
  readonly history: History;
  /** The candidate's priority, which breaks ties between equal histories. */
  readonly priority: number;
}

export interface Notification {
  readonly type: "notification";
  /** The logical clock of elections: votes of different rounds are not counted together. */
  readonly round: number;
  readonly vote: Vote;
  /** True if the sender is not looking for a leader. `vote` then names its leader or prospective leader. */
  readonly hasLeader: boolean;
}

export interface FollowerInfo {
  readonly type: "followerInfo";
  readonly session: number;
  /** True if the sender rejects the receiver's epoch. False if it asks to join that epoch. */
  readonly rejected: boolean;
}

export interface AckEpoch {
  readonly type: "ackEpoch";
  readonly session: number;
  readonly history: History;
  /**
   * True if the sender accepted the epoch from the receiver, so that this counts towards the quorum. False if the epoch
   * already had an established leader.
   */
  readonly countsTowardQuorum: boolean;
}

export interface Propose {
  readonly type: "propose";
  readonly session: number;
  /**
   * The incarnation of the receiver that this message is for. The stream continues from the history that this
   * incarnation reported.
   */
  readonly toIncarnation: number;
  /** The message's sequence number within the session, starting at 0. The receiver uses it to detect gaps. */
  readonly counter: number;
  /** The index and epoch of the entry that precedes `entries`. */
  readonly prevIndex: number;
  readonly prevEpoch: number;
  /** The leader's commit index, or 0 until the leader is established and the receiver has acknowledged NEWLEADER. */
  readonly commit: number;
  /** True if this message completes the history that the receiver must adopt (NEWLEADER). */
  readonly newLeader: boolean;
  readonly entries: readonly Entry[];
}

export interface Ack {
  readonly type: "ack";
  readonly session: number;
  readonly ok: boolean;
  /** True if the sender has adopted the epoch. This is its acknowledgement of NEWLEADER. */
  readonly adopted: boolean;
  /**
   * If `ok`, the sender's log matches the leader's and is durable up to `position.index`, and `position.epoch` is 0.
   * Otherwise the sender missed a message or lacks the entry from which the session starts, and the leader must
   * resynchronise from this position in the sender's log.
   */
  readonly position: Position;
}

export interface Ping {
  readonly type: "ping";
  readonly session: number;
  /** The incarnation of the receiver that this message is for. */
  readonly toIncarnation: number;
  /** The heartbeat round, which the pong echoes. Unrelated to the election round of a notification. */
  readonly round: number;
  /** The send time on the leader's clock. The pong echoes it, so that the lease is measured from the send time. */
  readonly sentAt: number;
  /** The leader's commit index, or 0 until the leader is established and the receiver has acknowledged NEWLEADER. */
  readonly commitIndex: number;
  /** The epoch of the entry at `commitIndex`. The receiver commits only if its own entry there has this epoch. */
  readonly commitEpoch: number;
  /**
   * If acknowledgements are overdue, the number of messages in this session that the receiver should have received.
   * Otherwise 0.
   */
  readonly expectedCount: number;
  readonly wantsResponse: boolean;
  /** True if the receiver is untrusted and has caught up far enough to be trusted again. */
  readonly trusted: boolean;
}

export interface Pong {
  readonly type: "pong";
  readonly session: number;
  /** The heartbeat round and send time of the ping that this responds to. */
  readonly round: number;
  readonly sentAt: number;
  /** The sender will not support another candidate for this long after receiving the ping. 0 means no promise. */
  readonly leaseDurationMs: number;
}

export type Message =
  | Notification
  | FollowerInfo
  | { readonly type: "leaderInfo"; readonly session: number; readonly transfer: boolean }
  | AckEpoch
  | Propose
  | Ack
  | Ping
  | Pong
  | { readonly type: "timeoutNow" }
  | { readonly type: "readRequest"; readonly token: number }
  | { readonly type: "readResponse"; readonly token: number; readonly index: number; readonly ok: boolean };

const version = 1;
/** The highest valid epoch. Normal elections never reach it, and it is low enough to be incremented safely. */
const maxEpoch = 2 ** 52;
export const headerSize = 20;

export const typeNumbers: { readonly [T in Message["type"]]: number } = {
  notification: 1,
  followerInfo: 2,
  leaderInfo: 3,
  ackEpoch: 4,
  propose: 5,
  ack: 6,
  ping: 7,
  pong: 8,
  timeoutNow: 9,
  readRequest: 10,
  readResponse: 11,
};

/** The mask of valid flags, by message type number. A type that is not listed may have only flag 1. */
const knownFlags: { readonly [number: number]: number } = {
  [typeNumbers.ack]: 3,
  [typeNumbers.ping]: 3,
  [typeNumbers.pong]: 0,
  [typeNumbers.timeoutNow]: 0,
  [typeNumbers.readRequest]: 0,
};

/** Returns a writer with the header written and capacity for `bodySize` more bytes (see the wire format above). */
function writeHeader(envelope: Envelope, type: Message["type"], flags: number, bodySize: number): ByteWriter {
  const writer = new ByteWriter(headerSize + bodySize);
  writer.u8(version);
  writer.u8(typeNumbers[type]);
  writer.u8(flags);
  writer.u8((envelope.untrusted ? 1 : 0) | (envelope.stalled ? 2 : 0) | (envelope.isEstablishedLeader ? 4 : 0));
  writer.i32(envelope.priority);
  writer.u32(envelope.incarnation);
  writer.u53(envelope.epoch);
  return writer;
}

/** Encodes a message as buffers to be sent in order. Entry payloads are separate buffers and are not copied. */
export function encodeMessage(envelope: Envelope, message: Message): Uint8Array[] {
  const { type } = message;
  switch (type) {
    case "propose":
      return encodePropose(envelope, message);
    case "notification": {
      const writer = writeHeader(envelope, type, message.hasLeader ? 1 : 0, 44);
      writer.u53(message.round);
      writer.memberId(message.vote.leader);
      writer.i32(message.vote.priority);
      writeHistory(writer, message.vote.history);
      return [writer.finish()];
    }
    case "followerInfo":
    case "leaderInfo": {
      const flag = type === "followerInfo" ? message.rejected : message.transfer;
      const writer = writeHeader(envelope, type, flag ? 1 : 0, 4);
      writer.u32(message.session);
      return [writer.finish()];
    }
    case "ackEpoch": {
      const writer = writeHeader(envelope, type, message.countsTowardQuorum ? 1 : 0, 28);
      writer.u32(message.session);
      writeHistory(writer, message.history);
      return [writer.finish()];
    }
    case "ack": {
      const writer = writeHeader(envelope, type, (message.ok ? 1 : 0) | (message.adopted ? 2 : 0), 20);
      writer.u32(message.session);
      writer.u53(message.position.index);
      writer.u53(message.position.epoch);
      return [writer.finish()];
    }
    case "ping": {
      const writer = writeHeader(envelope, type, (message.wantsResponse ? 1 : 0) | (message.trusted ? 2 : 0), 48);
      writer.u32(message.session);
      writer.u32(message.toIncarnation);
      writer.u53(message.round);
      writer.f64(message.sentAt);
      writer.u53(message.commitIndex);
      writer.u53(message.commitEpoch);
      writer.u53(message.expectedCount);
      return [writer.finish()];
    }
    case "pong": {
      const writer = writeHeader(envelope, type, 0, 24);
      writer.u32(message.session);
      writer.u53(message.round);
      writer.f64(message.sentAt);
      writer.u32(message.leaseDurationMs);
      return [writer.finish()];
    }
    case "timeoutNow":
      return [writeHeader(envelope, type, 0, 0).finish()];
    case "readRequest": {
      const writer = writeHeader(envelope, type, 0, 8);
      writer.u53(message.token);
      return [writer.finish()];
    }
    case "readResponse": {
      const writer = writeHeader(envelope, type, message.ok ? 1 : 0, 16);
      writer.u53(message.token);
      writer.u53(message.index);
      return [writer.finish()];
    }
  }
}

function writeHistory(writer: ByteWriter, { epoch, last }: History): void {
  writer.u53(epoch);
  writer.u53(last.epoch);
  writer.u53(last.index);
}

function encodePropose(envelope: Envelope, message: Propose): Uint8Array[] {
  const { entries } = message;
  const size = 44 + entryHeaderSize * entries.length;
  const writer = writeHeader(envelope, message.type, message.newLeader ? 1 : 0, size);
  writer.u32(message.session);
  writer.u32(message.toIncarnation);
  writer.u53(message.counter);
  writer.u53(message.prevIndex);
  writer.u53(message.prevEpoch);
  writer.u53(message.commit);
  return finishWithEntries(writer, entries);
}

/**
 * Decodes a message. Entry payloads are views of `bytes`.
 * @throws DecodeError if the message is malformed, has an unsupported version or contains an invalid value.
 */
export function decodeMessage(bytes: Uint8Array): { readonly envelope: Envelope; readonly message: Message } {
  const reader = new ByteReader(bytes);
  const encodedVersion = reader.u8();
  if (encodedVersion !== version)
    throw new DecodeError(`message version ${encodedVersion} is not supported, expected ${version}`);
  const type = reader.u8();
  const flags = reader.u8();
  const senderFlags = reader.u8();
  if (senderFlags > 7) throw new DecodeError(`unknown sender flags ${senderFlags}`);
  const priority = reader.i32();
  const incarnation = reader.u32();
  if (incarnation === 0) throw new DecodeError("invalid sender incarnation 0");
  const epoch = reader.u53();
  if (epoch > maxEpoch) throw new DecodeError(`epoch ${epoch} is out of range`);
  const envelope: Envelope = {
    epoch,
    incarnation,
    priority,
    untrusted: (senderFlags & 1) !== 0,
    stalled: (senderFlags & 2) !== 0,
    isEstablishedLeader: (senderFlags & 4) !== 0,
  };
  if (flags > (knownFlags[type] ?? 1)) throw new DecodeError(`unknown flags ${flags} for message type ${type}`);
  const message = decodeBody(reader, type, flags, epoch);
  reader.end();
  return { envelope, message };
}

function decodeBody(reader: ByteReader, type: number, flags: number, epoch: number): Message {
  const flag = (flags & 1) !== 0;
  switch (type) {
    case typeNumbers.notification:
      return {
        type: "notification",
        hasLeader: flag,
        round: reader.u53(),
        vote: { leader: reader.memberId(), priority: reader.i32(), history: readHistory(reader) },
      };
    case typeNumbers.followerInfo:
      return { type: "followerInfo", rejected: flag, session: reader.u32() };
    case typeNumbers.leaderInfo:
      return { type: "leaderInfo", transfer: flag, session: reader.u32() };
    case typeNumbers.ackEpoch:
      return { type: "ackEpoch", countsTowardQuorum: flag, session: reader.u32(), history: readHistory(reader) };
    case typeNumbers.propose:
      return decodePropose(reader, flag, epoch);
    case typeNumbers.ack: {
      const session = reader.u32();
      const position = { index: reader.u53(), epoch: reader.u53() };
      return { type: "ack", ok: flag, adopted: (flags & 2) !== 0, session, position };
    }
    case typeNumbers.ping:
      return {
        type: "ping",
        wantsResponse: flag,
        trusted: (flags & 2) !== 0,
        session: reader.u32(),
        toIncarnation: reader.u32(),
        round: reader.u53(),
        sentAt: reader.f64(),
        commitIndex: reader.u53(),
        commitEpoch: reader.u53(),
        expectedCount: reader.u53(),
      };
    case typeNumbers.pong:
      return {
        type: "pong",
        session: reader.u32(),
        round: reader.u53(),
        sentAt: reader.f64(),
        leaseDurationMs: reader.u32(),
      };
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

function readHistory(reader: ByteReader): History {
  return { epoch: reader.u53(), last: { epoch: reader.u53(), index: reader.u53() } };
}

function decodePropose(reader: ByteReader, newLeader: boolean, epoch: number): Propose {
  const session = reader.u32();
  const toIncarnation = reader.u32();
  const counter = reader.u53();
  const prevIndex = reader.u53();
  const prevEpoch = reader.u53();
  const commit = reader.u53();
  const entries = readEntries(reader, prevIndex, prevEpoch, epoch);
  return { type: "propose", session, toIncarnation, counter, prevIndex, prevEpoch, commit, newLeader, entries };
}
