/** Quorate's metadata in AMQP properties and headers. Messages of other clients may lack any of it. */
import { createHash } from "node:crypto";
import type { Message, Options } from "amqplib";
import { decodeHeaders, encodeHeaders } from "../../brokers/encoding.ts";
import { badValue, invalidArgument } from "../../shared/arguments/check.ts";
import type { QueueDeadLetter } from "../../work/api/interfaces.ts";
import { longHeaders, type OwnHeaders } from "./encoded-properties.ts";
import type { RabbitMqProperties } from "./interfaces.ts";
import { type Layout, levelHeader, type Route } from "./layout.ts";
import type { RabbitMqPropertyOptions } from "./options.ts";
import { encodedPropertiesOf } from "./wire.ts";

export const HEADER = {
  sentAt: "quorate-sent-at",
  attempts: "quorate-attempts",
  interrupted: "quorate-interrupted",
  reason: "quorate-reason",
  deadAt: "quorate-dead-at",
  dueAt: "quorate-due-at",
  delay: "quorate-delay",
  exchange: "quorate-exchange",
  routingKey: "quorate-routing-key",
} as const;
/** The prefix of the headers that hold what a copy cannot carry under its own name. */
export const ORIGINAL = "quorate-original-";
/** Matches Quorate's own headers, and those that the broker writes or routes by. */
export const RESERVED: RegExp =
  /^(?:quorate-|x-(?:first|last)-death-|(?:x-death|x-delivery-count|x-acquired-count|B?CC)$)/;
/**
 * The size limit of a sender's headers. amqplib encodes at most 64 KiB, which must also hold a dead letter's reason.
 */
const MAX_HEADER_BYTES = 48 * 1024;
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

export function newProperties(
  messageId: string,
  headers: object,
  { contentType, correlationId }: RabbitMqPropertyOptions = {},
): Options.Publish {
  const now = Date.now();
  if (latest?.headers !== headers || latest.now !== now) {
    latest = { headers, now, table: { ...headers, [HEADER.sentAt]: now } };
  }
  const properties: Options.Publish = { persistent: true, mandatory: true, messageId, headers: latest.table };
  if (contentType !== undefined) properties.contentType = contentType;
  if (correlationId !== undefined) properties.correlationId = correlationId;
  return properties;
}

export function delayHeaders(route: Route, delayMs: number): OwnHeaders {
  if (delayMs <= 0) return NO_HEADERS;
  return { ...route.headers, [HEADER.dueAt]: Date.now() + Math.ceil(delayMs), [HEADER.delay]: Math.ceil(delayMs) };
}

/** The time until a message is due. It never exceeds the message's delay, however much the clocks differ. */
export function remainingDelayOf(raw: Message): number {
  const dueAt = numberIn(raw, HEADER.dueAt);
  return dueAt === undefined ? 0 : Math.max(0, Math.min(dueAt - Date.now(), numberIn(raw, HEADER.delay) ?? 0));
}

export function hasLeftDelayQueue(raw: Message): boolean {
  return raw.properties.headers?.[levelHeader(0)] !== undefined;
}

/** The reason of a dead letter that waits in the main queue, because the dead-letter queue refused it. */
export function pendingReasonOf(raw: Message): string | undefined {
  const reason = textIn(raw, HEADER.reason);
  return reason !== undefined && numberIn(raw, HEADER.deadAt) === undefined ? reason : undefined;
}

export function headersOf(raw: Message): Record<string, string> {
  const entries: [string, unknown][] = Object.entries(raw.properties.headers ?? {});
  const encoded = encodedPropertiesOf(raw);
  const isRounded = entries.some(([, value]) => Number.isInteger(value) && !Number.isSafeInteger(value));
  return visible(isRounded && encoded !== undefined ? [...entries, ...longHeaders(encoded)] : entries);
}

/** The exchange and routing key with which a message was first published. */
export function originOf(raw: Message, { main, dead }: Layout): { exchange: string; routingKey: string } {
  const { exchange, routingKey } = raw.fields;
  if (exchange !== "" || (routingKey !== main && routingKey !== dead)) return { exchange, routingKey };
  const recorded = textIn(raw, HEADER.routingKey);
  if (recorded !== undefined) return { exchange: textIn(raw, HEADER.exchange) ?? "", routingKey: recorded };
  const death = routingKey === dead ? raw.properties.headers?.["x-death"]?.[0] : undefined;
  return { exchange: death?.exchange ?? "", routingKey: death?.["routing-keys"]?.[0] ?? main };
}

export function propertiesOf(raw: Message): RabbitMqProperties {
  const { headers: _headers, deliveryMode: _mode, clusterId: _cluster, ...rest } = raw.properties;
  const expiration: unknown = rest.expiration ?? textIn(raw, `${ORIGINAL}expiration`);
  // Only the broker vouches for a user ID, so it is not read from a header that any publisher can set.
  return Object.fromEntries(Object.entries({ ...rest, expiration }).filter(([, value]) => value !== undefined));
}

export function messageIdOf(raw: Message): string {
  return (raw.properties.messageId as string | undefined) || digest(raw);
}

export function sentAtOf(raw: Message): number {
  return numberIn(raw, HEADER.sentAt) ?? Number(raw.properties.timestamp ?? 0) * 1_000;
}

export function deliveryCountOf(raw: Message): number {
  // On a first delivery, any count header was copied by a publisher and is ignored. Classic queues keep no count.
  if (!raw.fields.redelivered) return 0;
  // Since RabbitMQ 4.3, a consumer timeout increments only x-acquired-count.
  return Math.max(numberIn(raw, "x-delivery-count") ?? 1, numberIn(raw, "x-acquired-count") ?? 0);
}

export function attemptOf(raw: Message): number {
  return (numberIn(raw, HEADER.attempts) ?? 0) + deliveryCountOf(raw) + 1;
}

/** Whether the previous attempt ended without a settlement, as in a crash. */
export function wasInterrupted(raw: Message): boolean {
  return raw.fields.redelivered || raw.properties.headers?.[HEADER.interrupted] === true;
}

export function letterOf(raw: Message): Omit<QueueDeadLetter<never>, "value"> {
  const { headers = {}, messageId: given } = raw.properties;
  const death = headers["x-death"]?.[0];
  const reason: unknown = headers[HEADER.reason];
  const attempts = numberIn(raw, HEADER.attempts) ?? 0;
  // Other clients may give different messages the same ID, so append a digest of the content to such an ID.
  const messageId = given && !(HEADER.sentAt in headers) ? `${given}.${digest(raw)}` : messageIdOf(raw);
  if (typeof reason === "string") return { messageId, reason, attempts, at: numberIn(raw, HEADER.deadAt) ?? 0 };
  const at = (death?.time?.value ?? 0) * 1_000;
  return { messageId, reason: `dead-lettered by RabbitMQ: ${death?.reason ?? "unknown"}`, attempts: attempts + 1, at };
}

export function digest(raw: Message): string {
  const headers = Object.entries(visible(Object.entries(raw.properties.headers ?? {}))).sort(([a], [b]) =>
    a < b ? -1 : 1,
  );
  const metadata = JSON.stringify([headers, raw.properties.correlationId]);
  return createHash("sha256").update(metadata).update(raw.content).digest("hex").slice(0, 32);
}

function visible(entries: readonly (readonly [string, unknown])[]): Record<string, string> {
  return decodeHeaders(entries, (name) => RESERVED.test(name));
}

function textIn(raw: Message, header: string): string | undefined {
  const value: unknown = raw.properties.headers?.[header];
  return typeof value === "string" ? value : undefined;
}

function numberIn(raw: Message, header: string): number | undefined {
  const value: unknown = raw.properties.headers?.[header];
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : undefined;
}
