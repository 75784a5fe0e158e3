/**
 * Encoding of the commands in the log: one byte for the kind, then the payload.
 *
 * For put, deleteRange and txn, the payload is the client's protobuf request, stored exactly as it was received. The
 * other payloads are protobuf messages too, so that fields can be added: a reader skips unknown fields.
 *
 *     compact          { 1 revision }                       leaseCheckpoint  { 1 { 1 id, 2 remaining TTL } ... }
 *     leaseGrant       { 1 id, 2 TTL }                      memberAttributes { 1 id, 2 name, 3 client URL ...,
 *                                                                              4 bootstrap ID, 5 isLate }
 *     leaseRevoke      { 1 id }                             memberUpdate     { 1 id, 2 peer URL ... }
 *     alarm            { 1 action, 2 member, 3 alarm }      auth             see auth/change.ts
 *     bumpRevision     { 1 revision }
 *
 * A command may be wrapped in a `signed` header that names its principal, the user on whose behalf it runs. The header
 * is not a cryptographic signature.
 *
 *     signed           u16 length (little endian) | user name in UTF-8, empty for the cluster itself | command
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { decoded } from "../../shared/wire/key-value-codec.ts";
import type { DeleteRangeRequest, LeaseId, PutRequest, TxnRequest } from "../../shared/wire/kv.ts";
import { encodeDeleteRangeRequest, encodePutRequest, encodeTxnRequest } from "../../shared/wire/kv-codec.ts";
import { Reader } from "../../shared/wire/reader.ts";
import { readDeleteRangeRequest, readPutRequest } from "../../shared/wire/request-codec.ts";
import { readTxnRequest } from "../../shared/wire/txn-request-codec.ts";
import { Writer } from "../../shared/wire/writer.ts";
import { type AuthChange, readAuthChange, writeAuthChange } from "./auth/change.ts";

/** The first byte of a command. Part of the disk format. */
export const CommandKind = {
  put: 1,
  deleteRange: 2,
  txn: 3,
  compact: 4,
  leaseGrant: 5,
  leaseRevoke: 6,
  leaseCheckpoint: 7,
  alarm: 8,
  memberAttributes: 9,
  memberUpdate: 10,
  auth: 11,
  signed: 12,
  /** Added in command format 2. */
  bumpRevision: 13,
} as const;
export type CommandKind = (typeof CommandKind)[keyof typeof CommandKind];

/** A proposed bootstrap ID; see docs/internals/transport.md. */
export interface BootstrapProposal {
  readonly id: bigint;
  /**
   * If false, the proposal is valid only in the command that publishes the cluster's first member name. If true, it is
   * also valid later, because every member has confirmed that it knows no bootstrap ID.
   */
  readonly isLate: boolean;
}

/** The remaining TTL of a lease, to be stored in the replicated state. */
export interface LeaseCheckpoint {
  readonly id: LeaseId;
  /** In seconds. 0 means the full TTL, because the lease was renewed after its last checkpoint. */
  readonly remainingTtl: number;
}

export type Command =
  | { readonly type: "put"; readonly request: PutRequest }
  | { readonly type: "deleteRange"; readonly request: DeleteRangeRequest }
  | { readonly type: "txn"; readonly request: TxnRequest }
  | { readonly type: "compact"; readonly revision: number }
  /** Raises the store's revision to `revision` and compacts all earlier revisions, if the current revision is lower. */
  | { readonly type: "bumpRevision"; readonly revision: number }
  /** `ttl` is in seconds. The proposer chooses the ID, which is never 0n. */
  | { readonly type: "leaseGrant"; readonly id: LeaseId; readonly ttl: number }
  | { readonly type: "leaseRevoke"; readonly id: LeaseId }
  | { readonly type: "leaseCheckpoint"; readonly checkpoints: readonly LeaseCheckpoint[] }
  | {
      readonly type: "alarm";
      readonly action: "activate" | "deactivate";
      readonly memberId: bigint;
      /** An `AlarmType`. */
      readonly alarm: number;
    }
  | {
      readonly type: "memberAttributes";
      readonly id: bigint;
      readonly name: string;
      readonly clientUrls: readonly string[];
      readonly bootstrap?: BootstrapProposal;
    }
  | { readonly type: "memberUpdate"; readonly id: bigint; readonly peerUrls: readonly string[] }
  | { readonly type: "auth"; readonly change: AuthChange };

/** The identity on whose behalf a command runs: a user name, `CLUSTER`, or null if the command names none. */
export type Principal = string | null;
/** The principal of the commands that the cluster issues itself. No user can have this name. */
export const CLUSTER: Principal = "";

const SIGNATURE_BYTES = 3;
const utf8 = new TextEncoder();
/** Preserves a leading byte order mark, so that names with and without one stay distinct. */
const nameDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Prefixes a command with its principal, or returns it unchanged if that is null. Members use this both for users'
 * commands and for their own.
 */
export function signed(principal: Principal, command: Uint8Array): Uint8Array {
  if (principal === null) return command;
  const name = utf8.encode(principal);
  const bytes = new Uint8Array(SIGNATURE_BYTES + name.length + command.length);
  bytes[0] = CommandKind.signed;
  bytes[1] = name.length & 0xff;
  bytes[2] = name.length >>> 8;
  bytes.set(name, SIGNATURE_BYTES);
  bytes.set(command, SIGNATURE_BYTES + name.length);
  return bytes;
}

/** Encodes a command that a member issues on behalf of the cluster instead of a user. */
export function clusterCommand(command: Command): Uint8Array {
  return signed(CLUSTER, encodeCommand(command));
}

export function principalOf(command: Uint8Array): Principal {
  if (command[0] !== CommandKind.signed) return null;
  return nameDecoder.decode(command.subarray(SIGNATURE_BYTES, bodyOffset(command)));
}

/** Returns the command's `CommandKind`, skipping any `signed` header, or undefined if the command is empty. */
export function kindOf(command: Uint8Array): number | undefined {
  return command[0] === CommandKind.signed ? command[bodyOffset(command)] : command[0];
}

function bodyOffset(command: Uint8Array): number {
  return SIGNATURE_BYTES + (command[1] ?? 0) + ((command[2] ?? 0) << 8);
}

/**
 * Encodes commands into shared buffer chunks, which saves an allocation per command. Responses use a separate writer,
 * because a pending command would otherwise keep the responses in its chunk in memory.
 */
const commandWriter: Writer = new Writer();

/** Builds a command from the encoded request that a client sent, without re-encoding it. */
export function rawCommand(
  kind: typeof CommandKind.put | typeof CommandKind.deleteRange | typeof CommandKind.txn,
  requestBytes: Uint8Array,
): Uint8Array {
  commandWriter.begin();
  commandWriter.raw(requestBytes);
  commandWriter.tag(kind);
  return commandWriter.finish();
}

export function encodeCommand(command: Command): Uint8Array {
  switch (command.type) {
    case "put":
      return rawCommand(CommandKind.put, encodePutRequest(command.request));
    case "deleteRange":
      return rawCommand(CommandKind.deleteRange, encodeDeleteRangeRequest(command.request));
    case "txn":
      return rawCommand(CommandKind.txn, encodeTxnRequest(command.request));
    default: {
      commandWriter.begin();
      write(commandWriter, command);
      // The kind is a single byte, so it can be written like a tag.
      commandWriter.tag(CommandKind[command.type]);
      return commandWriter.finish();
    }
  }
}

type SmallCommand = Exclude<Command, { type: "put" | "deleteRange" | "txn" }>;

/** `Writer` writes backwards, so fields are written in descending order, each with its content before its tag. */
function write(w: Writer, command: SmallCommand): void {
  switch (command.type) {
    case "compact":
    case "bumpRevision":
      w.varint(command.revision);
      w.tag(0x08);
      return;
    case "leaseGrant":
      w.varint(command.ttl);
      w.tag(0x10);
      w.varint64(command.id);
      w.tag(0x08);
      return;
    case "leaseRevoke":
      w.varint64(command.id);
      w.tag(0x08);
      return;
    case "leaseCheckpoint":
      for (const { id, remainingTtl } of command.checkpoints.toReversed()) {
        const start = w.written;
        w.varint(remainingTtl);
        w.tag(0x10);
        w.varint64(id);
        w.tag(0x08);
        w.lengthSince(start);
        w.tag(0x0a);
      }
      return;
    case "alarm":
      w.varint(command.alarm);
      w.tag(0x18);
      w.varint64(command.memberId);
      w.tag(0x10);
      w.varint(command.action === "activate" ? 1 : 2);
      w.tag(0x08);
      return;
    case "memberAttributes":
      if (command.bootstrap !== undefined) {
        w.varint(command.bootstrap.isLate ? 1 : 0);
        w.tag(0x28);
        w.varint64(command.bootstrap.id);
        w.tag(0x20);
      }
      writeTexts(w, 0x1a, command.clientUrls);
      writeTexts(w, 0x12, [command.name]);
      w.varint64(command.id);
      w.tag(0x08);
      return;
    case "memberUpdate":
      writeTexts(w, 0x12, command.peerUrls);
      w.varint64(command.id);
      w.tag(0x08);
      return;
    case "auth":
      writeAuthChange(w, command.change);
  }
}

function writeTexts(w: Writer, tag: number, texts: readonly string[]): void {
  for (const text of texts.toReversed()) {
    w.text(text);
    w.tag(tag);
  }
}

/**
 * @throws QuorateError if the bytes are not a valid command. The code is MALFORMED_COMMAND if a later version may have
 * written them.
 */
export function decodeCommand(bytes: Uint8Array): Command {
  const kind = bytes[0];
  switch (kind) {
    case CommandKind.put:
      return { type: "put", request: decoded(readPutRequest, bytes, "request", 1) };
    case CommandKind.deleteRange:
      return { type: "deleteRange", request: decoded(readDeleteRangeRequest, bytes, "request", 1) };
    case CommandKind.txn:
      return { type: "txn", request: decoded(readTxnRequest, bytes, "request", 1) };
    case CommandKind.compact:
      return { type: "compact", revision: readFields(bytes).numbers[1] ?? 0 };
    case CommandKind.bumpRevision:
      return { type: "bumpRevision", revision: readFields(bytes).numbers[1] ?? 0 };
    case CommandKind.leaseGrant: {
      const { ids, numbers } = readFields(bytes);
      return { type: "leaseGrant", id: ids[1] ?? 0n, ttl: numbers[2] ?? 0 };
    }
    case CommandKind.leaseRevoke:
      return { type: "leaseRevoke", id: readFields(bytes).ids[1] ?? 0n };
    case CommandKind.leaseCheckpoint:
      return { type: "leaseCheckpoint", checkpoints: readCheckpoints(bytes) };
    case CommandKind.alarm: {
      const { ids, numbers } = readFields(bytes);
      const action = numbers[1];
      if (action !== 1 && action !== 2) throw malformed(`an alarm with action ${action}`);
      return {
        type: "alarm",
        action: action === 1 ? "activate" : "deactivate",
        memberId: BigInt.asUintN(64, ids[2] ?? 0n),
        alarm: numbers[3] ?? 0,
      };
    }
    case CommandKind.memberAttributes: {
      const { ids, texts } = readFields(bytes);
      const id = BigInt.asUintN(64, ids[1] ?? 0n);
      const proposal =
        ids[4] === undefined ? {} : { bootstrap: { id: BigInt.asUintN(64, ids[4]), isLate: ids[5] === 1n } };
      return { type: "memberAttributes", id, name: texts[2]?.[0] ?? "", clientUrls: texts[3] ?? [], ...proposal };
    }
    case CommandKind.memberUpdate: {
      const { ids, texts } = readFields(bytes);
      return { type: "memberUpdate", id: BigInt.asUintN(64, ids[1] ?? 0n), peerUrls: texts[2] ?? [] };
    }
    case CommandKind.auth: {
      const r = new Reader(bytes, "request");
      r.position = 1;
      const change = readAuthChange(r, r.length);
      if (change === null) throw malformed("a change of users or roles");
      return { type: "auth", change };
    }
    case CommandKind.signed: {
      const body = bytes.subarray(bodyOffset(bytes));
      if (body[0] === CommandKind.signed) throw malformed("two signatures");
      return decodeCommand(body);
    }
    default:
      throw malformed(kind === undefined ? "no bytes" : `kind ${kind}`);
  }
}

function malformed(found: string): QuorateError {
  return new QuorateError(
    "MALFORMED_COMMAND",
    GrpcStatus.internal,
    `a log entry has a command with ${found}, which this version cannot read; run the version that wrote it`,
  );
}

/** Decoded fields by field number. Each varint is available both as a bigint (`ids`) and as a number. */
interface Fields {
  readonly ids: Record<number, bigint>;
  readonly numbers: Record<number, number>;
  readonly texts: Record<number, string[]>;
}

function readFields(bytes: Uint8Array): Fields {
  const r = new Reader(bytes, "request");
  r.position = 1;
  const fields: Fields = { ids: {}, numbers: {}, texts: {} };
  while (r.position < r.length) {
    const tag = r.tag(r.length);
    const field = tag >>> 3;
    switch (tag & 7) {
      case 0: {
        const id = r.int64(r.length);
        fields.ids[field] = id;
        fields.numbers[field] = Number(id);
        break;
      }
      case 2: {
        const texts = fields.texts[field] ?? [];
        texts.push(r.text(r.length));
        fields.texts[field] = texts;
        break;
      }
      default:
        r.skip(tag, r.length);
    }
  }
  return fields;
}

function readCheckpoints(bytes: Uint8Array): LeaseCheckpoint[] {
  const r = new Reader(bytes, "request");
  r.position = 1;
  const checkpoints: LeaseCheckpoint[] = [];
  while (r.position < r.length) {
    const tag = r.tag(r.length);
    if (tag !== 0x0a) {
      r.skip(tag, r.length);
      continue;
    }
    const end = r.lengthDelimited(r.length);
    let id = 0n;
    let remainingTtl = 0;
    while (r.position < end) {
      const inner = r.tag(end);
      if (inner === 0x08) id = r.int64(end);
      else if (inner === 0x10) remainingTtl = r.number(end);
      else r.skip(inner, end);
    }
    checkpoints.push({ id, remainingTtl });
  }
  return checkpoints;
}
