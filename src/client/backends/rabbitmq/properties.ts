/** Quorate's metadata in AMQP properties and headers. Messages of other clients may lack any of it. */
import { createHash } from "node:crypto";
import type { Message, Options } from "amqplib";
import { badValue, invalidArgument } from "../../../shared/arguments/check.ts";
import { decodeHeaders, encodeHeaders } from "../../drivers/messages/encoding.ts";
import type { QueueDeadLetter } from "../../work/interfaces.ts";

const SENT_AT = "quorate-sent-at";
const ATTEMPTS = "quorate-attempts";
const INTERRUPTED = "quorate-interrupted";
const REASON = "quorate-reason";
const DEAD_AT = "quorate-dead-at";
/** Matches Quorate's own headers, and those that the broker writes or routes by. */
const RESERVED = /^(?:quorate-|x-(?:first|last)-death-|(?:x-death|x-delivery-count|x-acquired-count|B?CC)$)/;
/**
 * The size limit of a sender's headers. amqplib encodes at most 64 KiB, which must also hold a dead letter's reason.
 */
const MAX_HEADER_BYTES = 48 * 1024;
const MAX_REASON_LENGTH = 4_000;
/** The overhead of an AMQP table entry: one type tag and two lengths. */
const ENTRY_BYTES = 6;
const NO_HEADERS = Object.freeze({});

export function checkHeaders(call: string, given: Readonly<Record<string, string>> | undefined): object {
  if (given === undefined) return NO_HEADERS;
  const headers = encodeHeaders(given);
  let size = 0;
  for (const [name, value] of Object.entries(headers)) {
    const nameBytes = Buffer.byteLength(name);
    if (RESERVED.test(name)) throw badValue(name, call, "a header name", "it is reserved on RabbitMQ; rename it");
    if (nameBytes > 255) throw badValue(name, call, "a header name", "use at most 255 bytes");
    size += ENTRY_BYTES + nameBytes + Buffer.byteLength(value);
  }
  if (size <= MAX_HEADER_BYTES) return headers;
  throw invalidArgument(`${call}: headers are ${size} bytes, limit is ${MAX_HEADER_BYTES}; move data to the body`);
}

/**
 * The last header table, reused within a millisecond. amqplib uses each table as a prototype, which is slow for a new
 * object.
 */
let latest: { headers: object; now: number; table: object } | undefined;

export function newProperties(messageId: string, headers: object): Options.Publish {
  const now = Date.now();
  if (latest?.headers !== headers || latest.now !== now) {
    latest = { headers, now, table: { ...headers, [SENT_AT]: now } };
  }
  return { persistent: true, mandatory: true, messageId, headers: latest.table };
}

/** Returns the properties for a republished copy of a message that has used `attempts` attempts. */
export function requeuedProperties(raw: Message, attempts: number, interrupted = false): Options.Publish {
  return copyProperties(raw, { [ATTEMPTS]: attempts, [INTERRUPTED]: interrupted || undefined });
}

export function deadProperties(raw: Message, attempts: number, reason: string): Options.Publish {
  const shortened = reason.slice(0, MAX_REASON_LENGTH);
  return copyProperties(raw, { [ATTEMPTS]: attempts, [REASON]: shortened, [DEAD_AT]: Date.now() });
}

function copyProperties(raw: Message, own: object): Options.Publish {
  // The broker refuses another user's ID, and an expiration would delete a dead letter or shorten a delay.
  const { userId: _user, expiration: _expiration, headers = {}, ...rest } = raw.properties;
  const kept = Object.entries(headers).filter(([name]) => name === SENT_AT || !RESERVED.test(name));
  return { ...rest, persistent: true, mandatory: true, headers: { ...Object.fromEntries(kept), ...own } };
}

export function headersOf(raw: Message): Record<string, string> {
  return decodeHeaders(Object.entries(raw.properties.headers ?? {}), (name) => RESERVED.test(name));
}

export function messageIdOf(raw: Message): string {
  return (raw.properties.messageId as string | undefined) || digest(raw);
}

export function sentAtOf(raw: Message): number {
  return numberIn(raw, SENT_AT) ?? Number(raw.properties.timestamp ?? 0) * 1_000;
}

export function attemptOf(raw: Message): number {
  // On a first delivery, any count header was copied by a publisher and is ignored. Classic queues keep no count.
  const returns = raw.fields.redelivered ? (numberIn(raw, "x-delivery-count") ?? 1) : 0;
  return (numberIn(raw, ATTEMPTS) ?? 0) + returns + 1;
}

/** Whether the previous attempt ended without a settlement, as in a crash. */
export function wasInterrupted(raw: Message): boolean {
  return raw.fields.redelivered || raw.properties.headers?.[INTERRUPTED] === true;
}

export function letterOf(raw: Message): Omit<Required<QueueDeadLetter<never>>, "token" | "value"> {
  const { headers = {}, messageId: given } = raw.properties;
  const death = headers["x-death"]?.[0];
  const reason: unknown = headers[REASON];
  const attempts = numberIn(raw, ATTEMPTS) ?? 0;
  // Other clients may give different messages the same ID, so append a digest of the content to such an ID.
  const messageId = given && !(SENT_AT in headers) ? `${given}.${digest(raw)}` : messageIdOf(raw);
  if (typeof reason === "string") return { messageId, reason, attempts, at: numberIn(raw, DEAD_AT) ?? 0 };
  const at = (death?.time?.value ?? 0) * 1_000;
  return { messageId, reason: `dead-lettered by RabbitMQ: ${death?.reason ?? "unknown"}`, attempts: attempts + 1, at };
}

function digest(raw: Message): string {
  const headers = Object.entries(headersOf(raw)).sort(([a], [b]) => (a < b ? -1 : 1));
  const metadata = JSON.stringify([headers, raw.properties.correlationId]);
  return createHash("sha256").update(metadata).update(raw.content).digest("hex").slice(0, 32);
}

function numberIn(raw: Message, header: string): number | undefined {
  const value: unknown = raw.properties.headers?.[header];
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : undefined;
}
