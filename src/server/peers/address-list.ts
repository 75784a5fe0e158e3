/**
 * Encodes and decodes the advertised addresses that follow a hello's fixed fields. Numbers are little-endian.
 *
 *     addresses { u8 count, count times { u16 port, u8 length of host, host } }
 *
 * The addresses are untrusted hints. Their syntax, number and length are checked, and the process at an address must
 * still identify itself as the expected member in the handshake.
 */
import type { Address } from "../../environment.ts";

/** Maximum number of addresses that are sent or accepted. */
export const MAX_ADDRESSES = 8;

const COUNT_BYTES = 1;
const ENTRY_HEADER_BYTES = 3;
/**
 * A host name, IPv4 address or IPv6 address (with optional zone, without brackets), up to the maximum length of a DNS
 * name.
 */
const HOST = /^[\w.:%-]{1,253}$/;
/** Wildcard addresses, which are valid for listening but cannot be dialled. */
const UNSPECIFIED: ReadonlySet<string> = new Set(["0.0.0.0", "::"]);

function canBeDialled({ host, port }: Address): boolean {
  return Number.isInteger(port) && port > 0 && port <= 0xffff && HOST.test(host) && !UNSPECIFIED.has(host);
}

/**
 * Encodes as many dialable addresses as fit in `maxBytes`. Returns an empty array, without a count, if there are none.
 */
export function encodeAddresses(addresses: readonly Address[], maxBytes: number): Uint8Array {
  const included: Address[] = [];
  let size = COUNT_BYTES;
  for (const address of addresses) {
    const entryBytes = ENTRY_HEADER_BYTES + address.host.length;
    if (!canBeDialled(address) || included.length === MAX_ADDRESSES || size + entryBytes > maxBytes) continue;
    included.push(address);
    size += entryBytes;
  }
  if (included.length === 0) return new Uint8Array(0);
  const bytes = new Uint8Array(size);
  const view = new DataView(bytes.buffer);
  bytes[0] = included.length;
  let offset = COUNT_BYTES;
  for (const { host, port } of included) {
    view.setUint16(offset, port, true);
    bytes[offset + 2] = host.length;
    offset += ENTRY_HEADER_BYTES;
    for (let i = 0; i < host.length; i++) bytes[offset + i] = host.charCodeAt(i);
    offset += host.length;
  }
  return bytes;
}

/** The length of the list at the start of `bytes`, including its count. */
export function addressListBytes(bytes: Uint8Array): number {
  let offset = COUNT_BYTES;
  for (let left = bytes[0] ?? 0; left > 0; left--) offset += ENTRY_HEADER_BYTES + (bytes[offset + 2] ?? 0);
  return offset;
}

/**
 * Decodes the list and returns its dialable addresses, or none if it is malformed. Ignores any bytes after the list.
 */
export function decodeAddresses(bytes: Uint8Array): Address[] {
  const count = bytes[0] ?? 0;
  if (count > MAX_ADDRESSES) return [];
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const addresses: Address[] = [];
  for (let offset = COUNT_BYTES; addresses.length < count;) {
    if (offset + ENTRY_HEADER_BYTES > bytes.length) return [];
    const port = view.getUint16(offset, true);
    const end = offset + ENTRY_HEADER_BYTES + view.getUint8(offset + 2);
    if (end > bytes.length) return [];
    addresses.push({ host: String.fromCharCode(...bytes.subarray(offset + ENTRY_HEADER_BYTES, end)), port });
    offset = end;
  }
  return addresses.filter(canBeDialled);
}
