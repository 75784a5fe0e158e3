/** Encodes and decodes Paxos messages. The layouts are in messages.ts. All input from peers is validated. */

import { ByteReader, ByteWriter, DecodeError } from "../bytes.ts";
import { entryHeaderSize, finishWithEntries } from "../common/entry-codec.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { decodeMembershipEntry, isJoint } from "../membership.ts";
import {
  type Accept,
  type Envelope,
  headerSize,
  type Message,
  type PromiseMessage,
  type ReportedSlot,
  typeNumbers,
} from "./messages.ts";

const version = 1;
/**
 * The highest round that the decoder accepts. Elections never reach it in practice, and it leaves headroom to increment
 * a round safely.
 */
const maxRound = 2 ** 52;
/** Size in bytes of the kind, epoch, round and length fields of one slot in a promise. */
const slotHeaderSize = 21;
/** Maximum number of parts in one promise. */
const maxParts = 2 ** 16;

/**
 * Returns a writer that contains the header and has space for `bodySize` more bytes, which excludes entry data.
 * messages.ts lists the `flags` and body fields of each type.
 */
function writeHeader(envelope: Envelope, type: Message["type"], flags: number, bodySize: number): ByteWriter {
  const writer = new ByteWriter(headerSize + bodySize);
  writer.u8(version);
  writer.u8(typeNumbers[type]);
  writer.u8(flags);
  writer.u8((envelope.untrusted ? 1 : 0) | (envelope.stalled ? 2 : 0));
  writer.i32(envelope.priority);
  writer.u32(envelope.incarnation);
  writer.u16(envelope.phase2);
  writer.u53(envelope.round);
  return writer;
}

/** Encodes a message as buffers to be sent in order. Each entry's data is a separate buffer and is not copied. */
export function encodeMessage(envelope: Envelope, message: Message): Uint8Array[] {
  switch (message.type) {
    case "accept":
      return encodeAccept(envelope, message);
    case "accepted": {
      const writer = writeHeader(envelope, message.type, 0, 12);
      writer.u32(message.session);
      writer.u53(message.lastContiguous);
      return [writer.finish()];
    }
    case "heartbeat": {
      const writer = writeHeader(
        envelope,
        message.type,
        (message.wantsResponse ? 1 : 0) | (message.trusted ? 2 : 0),
        32,
      );
      writer.u32(message.session);
      writer.u32(message.toIncarnation);
      writer.u53(message.heartbeatSeq);
      writer.f64(message.sentAt);
      writer.u53(message.decided);
      return [writer.finish()];
    }
    case "heartbeatResponse": {
      const writer = writeHeader(envelope, message.type, 0, 40);
      writer.u32(message.session);
      writer.u53(message.heartbeatSeq);
      writer.f64(message.sentAt);
      writer.u32(message.leaseDurationMs);
      writer.u53(message.lastContiguous);
      writer.u53(message.firstAfterGap);
      return [writer.finish()];
    }
    case "preVote":
    case "prepare": {
      const writer = writeHeader(envelope, message.type, message.type === "prepare" && message.transfer ? 1 : 0, 8);
      writer.u53(message.firstSlot);
      return [writer.finish()];
    }
    case "preVoteResponse": {
      const writer = writeHeader(envelope, message.type, message.granted ? 1 : 0, 8);
      writer.u53(message.requestedRound);
      return [writer.finish()];
    }
    case "promise":
      return encodePromise(envelope, message);
    case "nack": {
      const writer = writeHeader(envelope, message.type, 0, 8);
      writer.u53(message.requestedRound);
      return [writer.finish()];
    }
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

function encodeAccept(envelope: Envelope, message: Accept): Uint8Array[] {
  const { entries } = message;
  const writer = writeHeader(envelope, message.type, 0, 24 + entryHeaderSize * entries.length);
  writer.u32(message.session);
  writer.u53(message.firstSlot);
  writer.u53(message.decided);
  return finishWithEntries(writer, entries);
}

function encodePromise(envelope: Envelope, message: PromiseMessage): Uint8Array[] {
  const { slots } = message;
  const writer = writeHeader(envelope, message.type, 0, 40 + slotHeaderSize * slots.length);
  writer.u53(message.firstSlot);
  writer.u53(message.decided);
  writer.u32(message.replySeq);
  writer.u32(message.partIndex);
  writer.u32(message.partCount);
  writer.u53(message.partFirstSlot);
  writer.u32(slots.length);
  const pieces: Uint8Array[] = [];
  for (const { entry, round } of slots) {
    writer.u8(entry.kind);
    writer.u53(entry.epoch);
    writer.u53(round);
    writer.u32(entry.data.length);
    if (entry.data.length > 0) pieces.push(entry.data);
  }
  pieces.unshift(writer.finish());
  return pieces;
}

/**
 * Decodes a message. Entry data is returned as views of `bytes`.
 * @throws DecodeError if the message is malformed or has field values that no correct engine would send.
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
  if (incarnation === 0) throw new DecodeError("invalid incarnation 0: it must be nonzero");
  const phase2 = reader.u16();
  const round = reader.u53();
  if (round > maxRound) throw new DecodeError(`round ${round} is out of range`);
  const [untrusted, stalled] = [(senderFlags & 1) !== 0, (senderFlags & 2) !== 0];
  const envelope = { round, incarnation, priority, untrusted, stalled, phase2 };
  if (flags > (type === typeNumbers.heartbeat ? 3 : 1)) throw new DecodeError(`unknown flags ${flags}`);
  const message = decodeBody(reader, type, flags, round);
  reader.end();
  return { envelope, message };
}

function decodeBody(reader: ByteReader, type: number, flags: number, round: number): Message {
  const flag = (flags & 1) !== 0;
  switch (type) {
    case typeNumbers.accept:
      return decodeAccept(reader, round);
    case typeNumbers.accepted:
      return { type: "accepted", session: reader.u32(), lastContiguous: reader.u53() };
    case typeNumbers.heartbeat:
      return {
        type: "heartbeat",
        wantsResponse: flag,
        trusted: (flags & 2) !== 0,
        session: reader.u32(),
        toIncarnation: reader.u32(),
        heartbeatSeq: reader.u53(),
        sentAt: reader.f64(),
        decided: reader.u53(),
      };
    case typeNumbers.heartbeatResponse:
      return {
        type: "heartbeatResponse",
        session: reader.u32(),
        heartbeatSeq: reader.u53(),
        sentAt: reader.f64(),
        leaseDurationMs: reader.u32(),
        lastContiguous: reader.u53(),
        firstAfterGap: reader.u53(),
      };
    case typeNumbers.preVote:
      return { type: "preVote", firstSlot: decodeFirstSlot(reader) };
    case typeNumbers.preVoteResponse:
      return { type: "preVoteResponse", granted: flag, requestedRound: reader.u53() };
    case typeNumbers.prepare:
      return { type: "prepare", transfer: flag, firstSlot: decodeFirstSlot(reader) };
    case typeNumbers.promise:
      return decodePromise(reader, round);
    case typeNumbers.nack:
      return { type: "nack", requestedRound: reader.u53() };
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

function decodeFirstSlot(reader: ByteReader): number {
  const firstSlot = reader.u53();
  if (firstSlot === 0) throw new DecodeError("invalid slot 0: slots are numbered from 1");
  return firstSlot;
}

function decodeAccept(reader: ByteReader, round: number): Accept {
  const session = reader.u32();
  const firstSlot = decodeFirstSlot(reader);
  const decided = reader.u53();
  const count = reader.u32();
  if (count * entryHeaderSize > reader.remaining)
    throw new DecodeError(`entry count ${count} is too large for the remaining ${reader.remaining} bytes`);
  if (firstSlot + count > Number.MAX_SAFE_INTEGER)
    throw new DecodeError(`${count} entries starting at slot ${firstSlot} exceed the maximum slot number`);
  // Round 0 marks a hole, so values accepted in it would be treated as missing.
  if (round === 0) throw new DecodeError("round 0 cannot have a leader");
  const headers: { kind: EntryKind; epoch: number; size: number }[] = [];
  let previousEpoch = 0;
  for (let i = 0; i < count; i++) {
    const header = { kind: decodeEntryKind(reader.u8(), false), epoch: reader.u53(), size: reader.u32() };
    if (header.epoch < previousEpoch) {
      throw new DecodeError(`entry epoch ${header.epoch} is lower than the previous entry's epoch ${previousEpoch}`);
    }
    if (header.epoch > round) {
      throw new DecodeError(`entry epoch ${header.epoch} is higher than the message's round ${round}`);
    }
    previousEpoch = header.epoch;
    headers.push(header);
  }
  const entries: Entry[] = [];
  for (const { kind, epoch, size } of headers) {
    entries.push(decodeEntry(reader, kind, epoch, firstSlot + entries.length, size));
  }
  return { type: "accept", session, firstSlot, decided, entries };
}

function decodePromise(reader: ByteReader, round: number): PromiseMessage {
  const firstSlot = decodeFirstSlot(reader);
  const decided = reader.u53();
  const replySeq = reader.u32();
  const partIndex = reader.u32();
  const partCount = reader.u32();
  if (partCount === 0 || partCount > maxParts || partIndex >= partCount) {
    throw new DecodeError(`invalid promise part index ${partIndex} or part count ${partCount}`);
  }
  const partFirstSlot = reader.u53();
  const count = reader.u32();
  if (count * slotHeaderSize > reader.remaining)
    throw new DecodeError(`slot count ${count} is too large for the remaining ${reader.remaining} bytes`);
  if (partFirstSlot < firstSlot) {
    throw new DecodeError(`promise part starts at slot ${partFirstSlot}, before the first requested slot ${firstSlot}`);
  }
  if (partFirstSlot + count > Number.MAX_SAFE_INTEGER) {
    throw new DecodeError(`${count} slots starting at slot ${partFirstSlot} exceed the maximum slot number`);
  }
  const headers: { kind: EntryKind; epoch: number; round: number; size: number }[] = [];
  for (let i = 0; i < count; i++) {
    const header = {
      kind: decodeEntryKind(reader.u8(), true),
      epoch: reader.u53(),
      round: reader.u53(),
      size: reader.u32(),
    };
    const isUndecided = partFirstSlot + i > decided;
    const hasValue = header.kind !== EntryKind.hole;
    if (header.round >= round || header.epoch > round) {
      throw new DecodeError(
        `promise for round ${round} cannot report a value of epoch ${header.epoch} accepted in round ${header.round}`,
      );
    }
    if (isUndecided ? hasValue !== header.round > 0 : !hasValue) {
      throw new DecodeError(
        `${isUndecided ? "undecided" : "decided"} slot ${partFirstSlot + i} cannot have entry kind ${header.kind} and accepted round ${header.round}`,
      );
    }
    headers.push(header);
  }
  const slots: ReportedSlot[] = [];
  for (const header of headers) {
    const entry = decodeEntry(reader, header.kind, header.epoch, partFirstSlot + slots.length, header.size);
    slots.push({ entry, round: header.round });
  }
  return { type: "promise", firstSlot, decided, replySeq, partIndex, partCount, partFirstSlot, slots };
}

function decodeEntry(reader: ByteReader, kind: EntryKind, epoch: number, index: number, size: number): Entry {
  const data = reader.raw(size);
  if (kind === EntryKind.membership && isJoint(decodeMembershipEntry(data).membership)) {
    throw new DecodeError(`slot ${index} contains a joint membership, which Paxos does not support`);
  }
  return { epoch, index, kind, data };
}

function decodeEntryKind(value: number, allowHoles: boolean): EntryKind {
  if (value === EntryKind.command || value === EntryKind.membership || value === EntryKind.noop) return value;
  if (allowHoles && value === EntryKind.hole) return value;
  throw new DecodeError(`unknown entry kind ${value}`);
}
