/** Builds the response packet for a DNS query: parses the question, resolves it, and truncates the response to fit. */
import dnsPacket, { type Packet, type Resource } from "dns-packet";
import { HEADER_BYTES, type Query, readQuery } from "./query.ts";
import { type Answer, resolveQuestion, type ZoneContent, type ZoneOptions } from "./zone.ts";

/** The UDP payload size that every client accepts (RFC 1035). */
const UDP_BYTES = 512;
/**
 * The largest UDP response, even if the client accepts more. Larger packets risk IP fragmentation (DNS flag day 2020).
 */
const MAX_UDP_BYTES = 1_232;
/** The largest message over TCP, limited by its two-byte length prefix. */
const MAX_TCP_BYTES = 65_535;
const OPCODE_MASK = 0x7800;

export type Channel = "udp" | "tcp";

/**
 * Returns the response to a query, or null if the packet must be ignored.
 * @param content null if the services have not been loaded yet or the watch has ended, which results in SERVFAIL
 */
export function reply(
  bytes: Buffer,
  channel: Channel,
  content: ZoneContent | null,
  options: ZoneOptions,
  randomInt: (below: number) => number,
): Buffer | null {
  // Never respond to a response, or two servers could loop forever.
  if (bytes.length < HEADER_BYTES || ((bytes[2] ?? 0) & 0x80) !== 0) return null;
  const query = readQuery(bytes);
  const { question, opt } = query;
  const copied = bytes.readUInt16BE(2) & (OPCODE_MASK | dnsPacket.RECURSION_DESIRED);
  const refused = (copied & OPCODE_MASK) === 0 ? refusalOf(query) : "NOTIMP";
  const found =
    refused === null && question !== null && content !== null
      ? resolveQuestion(question, content, options, randomInt)
      : null;
  const rcode = RCODES[found?.rcode ?? refused ?? "SERVFAIL"];
  const isAuthoritative = found !== null && found.rcode !== "REFUSED";
  const head: Packet = {
    id: bytes.readUInt16BE(0),
    type: "response",
    flags: copied | (rcode & 0xf) | (isAuthoritative ? dnsPacket.AUTHORITATIVE_ANSWER : 0),
    questions: question === null ? [] : [question],
  };
  const edns = opt === null ? [] : [responseOpt(opt, rcode)];
  const udpBytes = Math.min(Math.max(opt?.udpPayloadSize ?? UDP_BYTES, UDP_BYTES), MAX_UDP_BYTES);
  const response =
    found === null
      ? dnsPacket.encode({ ...head, additionals: edns })
      : encodeToFit(head, found, edns, channel === "udp" ? udpBytes : MAX_TCP_BYTES);
  // Copy the question's original bytes, because resolvers match them exactly, and not every name or class survives
  // decoding.
  response.set(query.questionBytes, HEADER_BYTES);
  return response;
}

/** Builds the SERVFAIL response that is sent when `reply` throws. */
export function serverFailure(query: Buffer): Buffer {
  return dnsPacket.encode({ id: query.readUInt16BE(0), type: "response", flags: RCODES.SERVFAIL });
}

/** Returns the response code with which to refuse the query, or null if the zone can answer it. */
function refusalOf({ question, opt }: Query): keyof typeof RCODES | null {
  if ((opt?.ednsVersion ?? 0) !== 0) return "BADVERS";
  if (question === null) return "FORMERR";
  if (question.class !== "IN" && question.class !== "ANY") return "REFUSED";
  return question.type === "AXFR" || question.type === "IXFR" ? "REFUSED" : null;
}

/**
 * Builds the response's OPT record, which carries the upper bits of the response code (RFC 6891) and the query's DO bit
 * (RFC 3225).
 */
function responseOpt({ flags = 0 }: Resource, rcode: number): Resource {
  return {
    name: ".",
    type: "OPT",
    udpPayloadSize: MAX_UDP_BYTES,
    extendedRcode: rcode >> 4,
    flags: flags & dnsPacket.DNSSEC_OK,
  };
}

/**
 * Encodes a response of at most `maxBytes`. Drops the additional address records first, since they are optional. If
 * that is not enough, drops answers and sets the TC flag, so that the client retries over TCP.
 */
function encodeToFit(head: Packet, found: Answer, edns: readonly Resource[], maxBytes: number): Buffer {
  const { answers, authorities, additionals } = found;
  const full = dnsPacket.encode({ ...head, answers, authorities, additionals: [...additionals, ...edns] });
  if (full.length <= maxBytes) return full;
  const withoutAdditionals = dnsPacket.encode({ ...head, answers, authorities, additionals: edns });
  if (withoutAdditionals.length <= maxBytes) return withoutAdditionals;
  const flags = (head.flags ?? 0) | dnsPacket.TRUNCATED_RESPONSE;
  // Binary search for the largest number of answers that fit.
  let [fitting, tooMany] = [0, answers.length];
  while (tooMany - fitting > 1) {
    const middle = (fitting + tooMany) >> 1;
    const candidate = dnsPacket.encode({ ...head, flags, answers: answers.slice(0, middle), additionals: edns });
    if (candidate.length <= maxBytes) fitting = middle;
    else tooMany = middle;
  }
  return dnsPacket.encode({ ...head, flags, answers: answers.slice(0, fitting), additionals: edns });
}

const RCODES = {
  NOERROR: 0,
  FORMERR: 1,
  SERVFAIL: 2,
  NXDOMAIN: 3,
  NOTIMP: 4,
  REFUSED: 5,
  BADVERS: 16,
} as const;
