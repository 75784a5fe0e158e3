/**
 * The peer handshake, which identifies both members and their cluster and negotiates the protocol version. Numbers are
 * little-endian.
 *
 *     envelope { magic "QUORATE\0", u16 body length, body, u32 crc of the preceding bytes }
 *     hello    { u16 oldest version, u16 newest version, u64 cluster, u64 from, u64 to, u64 boot nonce,
 *                u8 flags: 1 dial-back, 2 has bootstrap ID; addresses, u64 bootstrap ID }
 *     response { u8 code, u8 zero, u16 version, u64 cluster, u64 member, u64 boot nonce, text reason }
 *
 * The dialling member sends a hello and waits for the response before it sends anything else. Readers ignore trailing
 * bytes in a hello, so later versions can append fields. The fields from the flags onwards are optional (see
 * `address-list.ts`). Each process generates a random nonce, which reveals a member that connected to itself or a
 * second process with the same member ID.
 */
import type { Address, ClusterId, MemberId } from "../../environment.ts";
import { addressListBytes, decodeAddresses, encodeAddresses } from "./address-list.ts";
import type { Checksum } from "./checksum.ts";

/** The range of handshake and frame protocol versions that this release supports. */
export const PROTOCOL_VERSION = { oldest: 1, newest: 1 } as const;

const MAGIC = new TextEncoder().encode("QUORATE\0");
const LENGTH_OFFSET = 8;
const BODY_OFFSET = 10;
const CRC_BYTES = 4;
const HELLO_BYTES = 36;
const FLAGS_BYTES = 1;
const DIAL_BACK = 1;
const HAS_BOOTSTRAP_ID = 2;
const BOOTSTRAP_ID_BYTES = 8;
const RESPONSE_BYTES = 28;
/** The maximum size of a handshake body. A larger declared length means that the sender is not a Quorate peer. */
const MAX_BODY_BYTES = 1024;
const MAX_REASON_BYTES = 512;

/** Result codes of the handshake. The numbers are part of the wire format. */
export const HandshakeCode = {
  accepted: 0,
  /** The two members have no protocol version in common. */
  wrongVersion: 1,
  wrongCluster: 2,
  /** The receiver is not the member that the hello is addressed to. */
  wrongMember: 3,
  /** The sender's member ID is the receiver's own, or is in use by another process. */
  sameMember: 4,
  /** The limit on connected peers that are not in the member list has been reached. */
  tooManyUnknown: 5,
  /** The hello was a cluster query. The cluster description follows the response (`cluster-query.ts`). */
  clusterInfo: 6,
  /** The sender was permanently removed from the cluster. */
  removed: 7,
} as const;
export type HandshakeCode = (typeof HandshakeCode)[keyof typeof HandshakeCode];

export interface Hello {
  readonly oldestVersion: number;
  readonly newestVersion: number;
  readonly clusterId: ClusterId;
  readonly from: MemberId;
  readonly to: MemberId;
  readonly nonce: bigint;
  /**
   * True if the sender dials only because the receiver is connected to it. The receiver does not dial back in response
   * to such a connection, because the two links would then keep each other open forever.
   */
  readonly isDialBack?: boolean;
  /** The sender's advertised addresses. Missing if the sender is not listening. */
  readonly addresses?: readonly Address[];
  /**
   * The cluster's bootstrap ID, or 0n if the sender does not know it yet. Missing if the sender supports only command
   * format 1.
   */
  readonly bootstrapId?: bigint;
}

export interface HandshakeResponse {
  /** The code as received. A value that is not in `HandshakeCode` counts as a refusal. */
  readonly code: number;
  /** The negotiated protocol version, or 0 in a refusal. */
  readonly version: number;
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  readonly nonce: bigint;
  /** Human-readable reason for a refusal; empty when accepted. */
  readonly reason: string;
}

/** The identity of the local member and process. */
export interface LocalIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  readonly nonce: bigint;
}

/** Formats a member or cluster ID in hexadecimal, as etcd does. */
export function idText(id: bigint): string {
  return id.toString(16);
}

function encodeEnvelope(body: Uint8Array, checksum: Checksum): Uint8Array {
  const bytes = new Uint8Array(BODY_OFFSET + body.length + CRC_BYTES);
  const view = new DataView(bytes.buffer);
  bytes.set(MAGIC);
  view.setUint16(LENGTH_OFFSET, body.length, true);
  bytes.set(body, BODY_OFFSET);
  const end = BODY_OFFSET + body.length;
  view.setUint32(end, checksum(bytes.subarray(0, end), 0), true);
  return bytes;
}

export function encodeHello(hello: Hello, checksum: Checksum): Uint8Array {
  const addressesOffset = HELLO_BYTES + FLAGS_BYTES;
  const id = hello.bootstrapId === undefined ? null : encodeBootstrapId(hello.bootstrapId);
  const addresses = encodeAddresses(hello.addresses ?? [], MAX_BODY_BYTES - addressesOffset - (id?.length ?? 0));
  // If a bootstrap ID follows, even an empty address list takes one byte, for its count of 0.
  const idOffset = addressesOffset + addressListBytes(addresses);
  const bytes = new Uint8Array(id === null ? addressesOffset + addresses.length : idOffset + id.length);
  const body = new DataView(bytes.buffer);
  body.setUint16(0, hello.oldestVersion, true);
  body.setUint16(2, hello.newestVersion, true);
  body.setBigUint64(4, hello.clusterId, true);
  body.setBigUint64(12, hello.from, true);
  body.setBigUint64(20, hello.to, true);
  body.setBigUint64(28, hello.nonce, true);
  body.setUint8(HELLO_BYTES, (hello.isDialBack === true ? DIAL_BACK : 0) | (id === null ? 0 : HAS_BOOTSTRAP_ID));
  bytes.set(addresses, addressesOffset);
  if (id !== null) bytes.set(id, idOffset);
  return encodeEnvelope(bytes, checksum);
}

export function encodeBootstrapId(id: bigint): Uint8Array {
  const bytes = new Uint8Array(BOOTSTRAP_ID_BYTES);
  new DataView(bytes.buffer).setBigUint64(0, id, true);
  return bytes;
}

/** Decodes a bootstrap ID. Returns null if there are too few bytes. */
export function decodeBootstrapId(bytes: Uint8Array): bigint | null {
  return bytes.length < BOOTSTRAP_ID_BYTES ? null : new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true);
}

/** Returns an error message if the two bootstrap IDs conflict, or null if they are equal or either is unknown. */
export function bootstrapConflict(theirs: bigint, ours: bigint): string | null {
  if (theirs === 0n || ours === 0n || theirs === ours) return null;
  return (
    `wrong cluster: bootstrap ID ${idText(theirs)} offered, this member has ${idText(ours)}; ` +
    "two clusters were bootstrapped, restored or forced with the same URLs and token. " +
    "Keep both data directories until you know which has your data"
  );
}

export function encodeHandshakeResponse(response: HandshakeResponse, checksum: Checksum): Uint8Array {
  const reason = new TextEncoder().encode(response.reason).subarray(0, MAX_REASON_BYTES);
  const bytes = new Uint8Array(RESPONSE_BYTES + reason.length);
  const body = new DataView(bytes.buffer);
  body.setUint8(0, response.code);
  body.setUint16(2, response.version, true);
  body.setBigUint64(4, response.clusterId, true);
  body.setBigUint64(12, response.memberId, true);
  body.setBigUint64(20, response.nonce, true);
  bytes.set(reason, RESPONSE_BYTES);
  return encodeEnvelope(bytes, checksum);
}

/** Decodes a hello from a body returned by `HandshakeReader`. Returns null if the body is too short. */
export function decodeHello(body: Uint8Array): Hello | null {
  if (body.length < HELLO_BYTES) return null;
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  const flags = body[HELLO_BYTES] ?? 0;
  const isDialBack = (flags & DIAL_BACK) !== 0;
  const rest = body.subarray(HELLO_BYTES + FLAGS_BYTES);
  const addresses = decodeAddresses(rest);
  const bootstrapId =
    (flags & HAS_BOOTSTRAP_ID) === 0 ? null : decodeBootstrapId(rest.subarray(addressListBytes(rest)));
  return {
    oldestVersion: view.getUint16(0, true),
    newestVersion: view.getUint16(2, true),
    clusterId: view.getBigUint64(4, true),
    from: view.getBigUint64(12, true),
    to: view.getBigUint64(20, true),
    nonce: view.getBigUint64(28, true),
    ...(isDialBack ? { isDialBack } : {}),
    ...(addresses.length === 0 ? {} : { addresses }),
    ...(bootstrapId === null ? {} : { bootstrapId }),
  };
}

/** Decodes a response from a body returned by `HandshakeReader`. Returns null if the body is too short. */
export function decodeHandshakeResponse(body: Uint8Array): HandshakeResponse | null {
  if (body.length < RESPONSE_BYTES) return null;
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  return {
    code: view.getUint8(0),
    version: view.getUint16(2, true),
    clusterId: view.getBigUint64(4, true),
    memberId: view.getBigUint64(12, true),
    nonce: view.getBigUint64(20, true),
    // Replace control characters, which could corrupt terminal or log output.
    reason: new TextDecoder().decode(body.subarray(RESPONSE_BYTES)).replace(/\p{Cc}/gu, "?"),
  };
}

/** Builds the response to a hello, considering only the protocol versions and the two identities. */
export function respondToHello(hello: Hello, local: LocalIdentity): HandshakeResponse {
  const { oldest, newest } = PROTOCOL_VERSION;
  const version = Math.min(newest, hello.newestVersion);
  if (version < Math.max(oldest, hello.oldestVersion)) {
    const theirs = `${hello.oldestVersion} to ${hello.newestVersion}`;
    return refusal(
      local,
      HandshakeCode.wrongVersion,
      `no common protocol version: ${theirs} offered, ${oldest} to ${newest} supported here; run compatible releases`,
    );
  }
  if (hello.clusterId !== local.clusterId) {
    const [theirs, ours] = [idText(hello.clusterId), idText(local.clusterId)];
    return refusal(
      local,
      HandshakeCode.wrongCluster,
      `wrong cluster: ${theirs} requested, this is ${ours}; ` +
        "members were bootstrapped with different --initial-cluster, token or --engine, " +
        "were not all restored from one snapshot, or one has another cluster's data directory. " +
        "Keep both directories until you know which has your data",
    );
  }
  if (hello.nonce === local.nonce) {
    return refusal(local, HandshakeCode.sameMember, "the member connected to itself: check the peer URLs");
  }
  if (hello.from === local.memberId || hello.from === 0n) {
    const id = idText(hello.from);
    return refusal(
      local,
      HandshakeCode.sameMember,
      `${id} cannot connect here: another process has the same member ID`,
    );
  }
  if (hello.to !== local.memberId) {
    const [wanted, here] = [idText(hello.to), idText(local.memberId)];
    return refusal(local, HandshakeCode.wrongMember, `wrong member: ${wanted} requested, ${here} listens here`);
  }
  return { ...local, code: HandshakeCode.accepted, version, reason: "" };
}

export function refusal(local: LocalIdentity, code: HandshakeCode, reason: string): HandshakeResponse {
  return { ...local, code, version: 0, reason };
}

/** Returns the reason why the handshake failed, or null if the expected member accepted it with a supported version. */
export function validateResponse(response: HandshakeResponse, local: LocalIdentity, expected: MemberId): string | null {
  if (response.code !== HandshakeCode.accepted)
    return response.reason === "" ? `code ${response.code}` : response.reason;
  if (response.clusterId !== local.clusterId) return `it belongs to the cluster ${idText(response.clusterId)}`;
  if (response.memberId !== expected) return `it is the member ${idText(response.memberId)}`;
  if (response.version < PROTOCOL_VERSION.oldest || response.version > PROTOCOL_VERSION.newest) {
    return `it chose the protocol version ${response.version}, which was not offered`;
  }
  return null;
}

/**
 * Returns true if the response reports that this member was removed. Only the expected member of this cluster is
 * trusted to report that.
 */
export function reportsRemoval(response: HandshakeResponse, local: LocalIdentity, expected: MemberId): boolean {
  return (
    response.code === HandshakeCode.removed && response.clusterId === local.clusterId && response.memberId === expected
  );
}

/** Returns true if the response comes from another cluster, or from another process with this member's ID. */
export function reportsConflict(response: HandshakeResponse, local: LocalIdentity): boolean {
  return (
    response.code === HandshakeCode.wrongCluster ||
    (response.memberId === local.memberId && response.nonce !== local.nonce)
  );
}

export type HandshakeProgress =
  | { readonly type: "incomplete" }
  /** `rest` holds the bytes that followed the handshake message. */
  | { readonly type: "complete"; readonly body: Uint8Array; readonly rest: Uint8Array }
  | { readonly type: "foreign"; readonly problem: string };

/** Assembles one handshake message from chunks. Never buffers more than the maximum message size. */
export class HandshakeReader {
  readonly #checksum: Checksum;
  #bytes = new Uint8Array(0);

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
  }

  /** Adds a chunk. Must not be called again after a result of "complete" or "foreign" (not a valid handshake). */
  push(chunk: Uint8Array): HandshakeProgress {
    const before = this.#bytes.length;
    const taken = chunk.subarray(0, BODY_OFFSET + MAX_BODY_BYTES + CRC_BYTES - before);
    const bytes = new Uint8Array(before + taken.length);
    bytes.set(this.#bytes);
    bytes.set(taken, before);
    this.#bytes = bytes;

    for (let i = 0; i < Math.min(MAGIC.length, bytes.length); i++) {
      if (bytes[i] !== MAGIC[i])
        return { type: "foreign", problem: `it is not a Quorate peer (${guessProtocol(bytes)})` };
    }
    if (bytes.length < BODY_OFFSET) return { type: "incomplete" };
    const view = new DataView(bytes.buffer);
    const length = view.getUint16(LENGTH_OFFSET, true);
    if (length > MAX_BODY_BYTES)
      return { type: "foreign", problem: `its handshake has an invalid length of ${length} bytes` };
    const end = BODY_OFFSET + length;
    if (bytes.length < end + CRC_BYTES) return { type: "incomplete" };
    if (this.#checksum(bytes.subarray(0, end), 0) !== view.getUint32(end, true)) {
      return { type: "foreign", problem: "its handshake is damaged: the checksum does not match" };
    }
    return {
      type: "complete",
      body: bytes.subarray(BODY_OFFSET, end),
      rest: chunk.subarray(end + CRC_BYTES - before),
    };
  }
}

/** Guesses the protocol of unexpected bytes, to help an operator find a misconfigured port. */
function guessProtocol(bytes: Uint8Array): string {
  if (bytes[0] === 0x16 && (bytes[1] === undefined || bytes[1] === 3)) return "it speaks TLS";
  const start = String.fromCharCode(...bytes.subarray(0, 8));
  if (/^(GET|POST|HEAD|PUT|PRI|HTTP|OPTIONS)/.test(start)) return "it speaks HTTP: a client on the peer port?";
  return `it begins with ${Array.from(bytes.subarray(0, 8), (byte) => byte.toString(16).padStart(2, "0")).join(" ")}`;
}
