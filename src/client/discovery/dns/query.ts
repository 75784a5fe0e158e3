/** Parses a DNS query from untrusted bytes. Never throws. */
import { isUtf8 } from "node:buffer";
import dnsPacket, { type Packet, type Question, type Resource } from "dns-packet";

export const HEADER_BYTES = 12;
const TYPE_AND_CLASS_BYTES = 4;
const MAX_LABEL_BYTES = 63;
/**
 * The maximum number of entries in a query. A valid query has one question and at most SOA, OPT and TSIG records. The
 * limit rejects packets with thousands of compressed names, which are slow to decode.
 */
const MAX_ENTRIES = 8;
const COUNT_OFFSETS = [4, 6, 8, 10];

export interface Query {
  /** Null if the query is malformed or does not have exactly one question. */
  readonly question: Question | null;
  /** The question as it was sent. Encoding `question` gives the same number of bytes. */
  readonly questionBytes: Uint8Array;
  /** The EDNS (OPT) record, or null if the query has none. */
  readonly opt: Resource | null;
}

/** @param bytes a packet of at least `HEADER_BYTES` bytes */
export function readQuery(bytes: Buffer): Query {
  const { questions = [], additionals = [] } = decode(bytes);
  const [question] = questions;
  const [opt = null, secondOpt] = additionals.filter(({ type }) => type === "OPT");
  const malformed = { question: null, questionBytes: new Uint8Array(), opt };
  if (question === undefined || questions.length > 1) return malformed;
  // A query may have only one OPT record, and its name must be the root (RFC 6891, section 6.1).
  if (secondOpt !== undefined || (opt !== null && opt.name !== ".")) return malformed;
  const labels: string[] = [];
  let offset = HEADER_BYTES;
  for (let length = bytes[offset++] ?? 0; length > 0; length = bytes[offset++] ?? 0) {
    // This also rejects compression pointers, which are invalid in the first name because there is no earlier name to
    // point to.
    if (length > MAX_LABEL_BYTES) return malformed;
    labels.push(labelText(bytes.subarray(offset, offset + length)));
    offset += length;
  }
  const questionBytes = bytes.subarray(HEADER_BYTES, offset + TYPE_AND_CLASS_BYTES);
  return { question: { ...question, name: labels.join(".") || "." }, questionBytes, opt };
}

/** Decodes a packet. Returns an empty object if it is malformed or has more than `MAX_ENTRIES` entries. */
function decode(bytes: Buffer): Packet {
  if (COUNT_OFFSETS.reduce((sum, offset) => sum + bytes.readUInt16BE(offset), 0) > MAX_ENTRIES) return {};
  try {
    return dnsPacket.decode(bytes);
  } catch {
    return {};
  }
}

/**
 * Decodes a label, which may hold any bytes (RFC 2181, section 11). A label that `dns-packet` cannot re-encode becomes
 * a placeholder of the same length.
 */
function labelText(label: Buffer): string {
  const text = label.toString();
  return isUtf8(label) && !/[.\n\r\u2028\u2029]/.test(text) ? text : "\0".repeat(label.length);
}
