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
const slotHeaderSize = 21;
/** Maximum number of parts in one promise. */
const maxParts = 2 ** 16;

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
      writer.u53(message.held);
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
      writer.u53(message.heartbeat);
      writer.f64(message.sentAt);
      writer.u53(message.decided);
      return [writer.finish()];
    }
    case "heartbeatResponse": {
      const writer = writeHeader(envelope, message.type, 0, 40);
      writer.u32(message.session);
      writer.u53(message.heartbeat);
      writer.f64(message.sentAt);
      writer.u32(message.promiseMs);
      writer.u53(message.held);
      writer.u53(message.firstAfterGap);
      return [writer.finish()];
    }
    case "preVote":
    case "prepare": {
      const writer = writeHeader(envelope, message.type, message.type === "prepare" && message.transfer ? 1 : 0, 8);
      writer.u53(message.first);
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
  writer.u53(message.first);
  writer.u53(message.decided);
  return finishWithEntries(writer, entries);
}

function encodePromise(envelope: Envelope, message: PromiseMessage): Uint8Array[] {
  const { slots } = message;
  const writer = writeHeader(envelope, message.type, 0, 40 + slotHeaderSize * slots.length);
  writer.u53(message.first);
  writer.u53(message.decided);
  writer.u32(message.reply);
  writer.u32(message.part);
  writer.u32(message.parts);
  writer.u53(message.from);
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
  if (incarnation === 0) throw new DecodeError("incarnation 0");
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
      return { type: "accepted", session: reader.u32(), held: reader.u53() };
    case typeNumbers.heartbeat:
      return {
        type: "heartbeat",
        wantsResponse: flag,
        trusted: (flags & 2) !== 0,
        session: reader.u32(),
        toIncarnation: reader.u32(),
        heartbeat: reader.u53(),
        sentAt: reader.f64(),
        decided: reader.u53(),
      };
    case typeNumbers.heartbeatResponse:
      return {
        type: "heartbeatResponse",
        session: reader.u32(),
        heartbeat: reader.u53(),
        sentAt: reader.f64(),
        promiseMs: reader.u32(),
        held: reader.u53(),
        firstAfterGap: reader.u53(),
      };
    case typeNumbers.preVote:
      return { type: "preVote", first: decodeFirstSlot(reader) };
    case typeNumbers.preVoteResponse:
      return { type: "preVoteResponse", granted: flag, requestedRound: reader.u53() };
    case typeNumbers.prepare:
      return { type: "prepare", transfer: flag, first: decodeFirstSlot(reader) };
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
  const first = reader.u53();
  if (first === 0) throw new DecodeError("slot 0: the first slot is 1");
  return first;
}

function decodeAccept(reader: ByteReader, round: number): Accept {
  const session = reader.u32();
  const first = decodeFirstSlot(reader);
  const decided = reader.u53();
  const count = reader.u32();
  if (count * entryHeaderSize > reader.remaining) throw new DecodeError(`${count} entries do not fit`);
  if (first + count > Number.MAX_SAFE_INTEGER) throw new DecodeError(`index ${first} is too large`);
  // Round 0 marks a hole, so values accepted in it would be treated as missing.
  if (round === 0) throw new DecodeError("round 0 cannot have a leader");
  const headers: { kind: EntryKind; epoch: number; size: number }[] = [];
  let previousEpoch = 0;
  for (let at = 0; at < count; at++) {
    const header = { kind: decodeEntryKind(reader.u8(), false), epoch: reader.u53(), size: reader.u32() };
    if (header.epoch < previousEpoch || header.epoch > round) {
      throw new DecodeError(`an entry of epoch ${header.epoch} after ${previousEpoch}, in a message of round ${round}`);
    }
    previousEpoch = header.epoch;
    headers.push(header);
  }
  const entries: Entry[] = [];
  for (const { kind, epoch, size } of headers) {
    entries.push(decodeEntry(reader, kind, epoch, first + entries.length, size));
  }
  return { type: "accept", session, first, decided, entries };
}

function decodePromise(reader: ByteReader, round: number): PromiseMessage {
  const first = decodeFirstSlot(reader);
  const decided = reader.u53();
  const reply = reader.u32();
  const part = reader.u32();
  const parts = reader.u32();
  if (parts === 0 || parts > maxParts || part >= parts) throw new DecodeError(`part ${part} of ${parts}`);
  const from = reader.u53();
  const count = reader.u32();
  if (count * slotHeaderSize > reader.remaining) throw new DecodeError(`${count} slots do not fit`);
  if (from < first || from + count > Number.MAX_SAFE_INTEGER)
    throw new DecodeError(`slots from ${from} on, ${first} asked`);
  const headers: { kind: EntryKind; epoch: number; round: number; size: number }[] = [];
  for (let at = 0; at < count; at++) {
    const header = {
      kind: decodeEntryKind(reader.u8(), true),
      epoch: reader.u53(),
      round: reader.u53(),
      size: reader.u32(),
    };
    const isUndecided = from + at > decided;
    const hasValue = header.kind !== EntryKind.hole;
    if (header.round >= round || header.epoch > round) {
      throw new DecodeError(`a slot of epoch ${header.epoch}, accepted in ${header.round}, promised to round ${round}`);
    }
    if (isUndecided ? hasValue !== header.round > 0 : !hasValue) {
      throw new DecodeError(`slot ${from + at} of kind ${header.kind} was accepted in round ${header.round}`);
    }
    headers.push(header);
  }
  const slots: ReportedSlot[] = [];
  for (const header of headers) {
    const entry = decodeEntry(reader, header.kind, header.epoch, from + slots.length, header.size);
    slots.push({ entry, round: header.round });
  }
  return { type: "promise", first, decided, reply, part, parts, from, slots };
}

function decodeEntry(reader: ByteReader, kind: EntryKind, epoch: number, index: number, size: number): Entry {
  const data = reader.raw(size);
  if (kind === EntryKind.membership && isJoint(decodeMembershipEntry(data).membership)) {
    throw new DecodeError(`a joint membership in slot ${index}`);
  }
  return { epoch, index, kind, data };
}

function decodeEntryKind(value: number, allowHoles: boolean): EntryKind {
  if (value === EntryKind.command || value === EntryKind.membership || value === EntryKind.noop) return value;
  if (allowHoles && value === EntryKind.hole) return value;
  throw new DecodeError(`unknown entry kind ${value}`);
}
