/**
 * The record format of a dead letter: the original value and headers, followed by one header with the other details as
 * JSON.
 */
import { createHash } from "node:crypto";
import { damaged } from "./errors.ts";
import { formatOffset, parseOffset } from "./layout.ts";
import type { KafkaRecord, StoredRecord } from "./records.ts";

const HEADER = "quorate-dead-letter";
const MAX_REASON_LENGTH = 4_096;

/** A message as it was published. */
export interface Original {
  readonly partition: number;
  readonly record: StoredRecord;
  /** The message's offset in the replay topic, if it was read from that topic. */
  readonly replay?: number;
}

export interface Letter {
  readonly original: Original;
  readonly reason: string;
  readonly attempts: number;
}

interface Details {
  readonly reason: string;
  readonly attempts: number;
  /** The original message's key as base64, or null if it had none. */
  readonly key: string | null;
  readonly publishedAt: number;
  readonly tombstone: boolean;
}

export function letterRecord({ original: { partition, record, replay }, reason, attempts }: Letter): KafkaRecord {
  const details: Details = {
    reason: reason.slice(0, MAX_REASON_LENGTH),
    attempts,
    key: record.key?.toString("base64") ?? null,
    publishedAt: record.timestamp,
    tombstone: record.value === null,
  };
  // A replayed message can fail again before its old letter is deleted, so the new letter needs a different key.
  const suffix = replay === undefined ? "" : `/${replay}`;
  return {
    key: Buffer.from(formatOffset(partition, record.offset) + suffix),
    value: record.value ?? Buffer.alloc(0),
    headers: [...record.headers, [HEADER, Buffer.from(JSON.stringify(details))]],
    timestamp: Date.now(),
  };
}

/** Gives a letter a key that no other message's letter has. Released clients accept only digits after the slash. */
export function withUniqueKey(letter: KafkaRecord): KafkaRecord {
  return { ...letter, key: Buffer.from(`${offsetOfKey(String(letter.key))}/${fingerprintOf(letter)}`) };
}

/** Identifies a letter's message by its time, key, headers and value, as a decimal number. */
export function fingerprintOf({ value, headers }: KafkaRecord): string {
  const hash = createHash("sha256").update(value ?? "");
  for (const [name, bytes] of headers.slice(0, -1)) hash.update(`\0${name}\0`).update(bytes ?? "");
  try {
    const { publishedAt, key, tombstone } = JSON.parse(String(headers.at(-1)?.[1])) as Details;
    hash.update(JSON.stringify([publishedAt, key, tombstone]));
  } catch {
    // `readLetter` reports a damaged letter. It must still be possible to count and drop it.
  }
  return String(hash.digest().readBigUInt64BE());
}

export function offsetOfKey(key: string): string {
  return key.replace(/\/\d+$/, "");
}

/** @throws QuorateError `MALFORMED` */
export function readLetter(stored: StoredRecord): Letter {
  try {
    const { partition, offset } = parseOffset(offsetOfKey(String(stored.key)), "dead letter");
    const { reason, attempts, key, publishedAt, tombstone } = JSON.parse(String(stored.headers.at(-1)?.[1])) as Details;
    const record = {
      offset,
      key: key === null ? null : Buffer.from(key, "base64"),
      value: tombstone ? null : stored.value,
      headers: stored.headers.slice(0, -1),
      timestamp: publishedAt,
    };
    return { original: { partition, record }, reason, attempts };
  } catch (error) {
    throw damaged(`the dead letter at offset ${stored.offset}`, error);
  }
}
