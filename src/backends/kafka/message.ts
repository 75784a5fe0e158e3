import { decodeHeaders } from "../../brokers/encoding.ts";
import { BrokerMessage, type Settlement } from "../../brokers/message.ts";
import type { TopicDeadLetter } from "../../work/api/topic-types.ts";
import type { Assignment } from "./assignment.ts";
import { formatOffset } from "./layout.ts";
import type { Original } from "./letter.ts";
import type { KafkaRecord } from "./records.ts";
import type { KafkaDeadLetter, KafkaMessage } from "./types.ts";
import type { Entry, Window } from "./window.ts";

/** A record that was taken from a window. */
export interface Taken {
  readonly assignment: Assignment;
  readonly window: Window;
  readonly entry: Entry;
  readonly original: Original;
}

export type Settle = (taken: Taken, how: Settlement) => Promise<void> | void;

export class Message<T> extends BrokerMessage<T> implements KafkaMessage<T> {
  readonly #taken: Taken;
  readonly #settle: Settle;
  #headers: Readonly<Record<string, string>> | undefined;

  constructor(value: T, taken: Taken, settle: Settle) {
    super(value, taken.entry.attempts);
    this.#taken = taken;
    this.#settle = settle;
  }

  get offset(): string {
    return formatOffset(this.partition, this.#taken.original.record.offset);
  }

  get partition(): number {
    return this.#taken.original.partition;
  }

  get key(): string | null {
    return this.#taken.original.record.key?.toString() ?? null;
  }

  get rawKey(): Uint8Array | null {
    return copyOf(this.#taken.original.record.key);
  }

  get rawHeaders(): KafkaMessage["rawHeaders"] {
    return rawHeadersOf(this.#taken.original.record);
  }

  get publishedAt(): number {
    return this.#taken.original.record.timestamp;
  }

  get tombstone(): boolean {
    return this.#taken.original.record.value === null;
  }

  get headers(): Readonly<Record<string, string>> {
    this.#headers ??= decodeHeaders(this.#taken.original.record.headers.map(([name, value]) => [name, value ?? ""]));
    return this.#headers;
  }

  override get held(): boolean {
    return super.held && this.#taken.assignment.isValid;
  }

  get description(): string {
    return `the message ${this.offset}`;
  }

  protected settle(how: Settlement): Promise<void> | void {
    return this.#settle(this.#taken, how);
  }
}

/** Adds the original record's details to a dead letter. */
export function withRecord<T>(letter: TopicDeadLetter<T>, record: KafkaRecord): KafkaDeadLetter<T> {
  return {
    ...letter,
    rawKey: copyOf(record.key),
    rawHeaders: rawHeadersOf(record),
    publishedAt: record.timestamp,
    tombstone: record.value === null,
  };
}

function rawHeadersOf({ headers }: KafkaRecord): KafkaMessage["rawHeaders"] {
  return headers.map(([name, value]) => [name, copyOf(value)]);
}

/** A handler may modify its copy, and a retry or dead letter needs the original bytes. */
function copyOf(bytes: Buffer | null): Uint8Array | null {
  return bytes && new Uint8Array(bytes);
}
