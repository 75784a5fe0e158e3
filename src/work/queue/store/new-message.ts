/** Computes what a new message writes, without any IO. */

import type { StagedPut, StagedWrite } from "../../../client/kv/staging.ts";
import { assert } from "../../../errors.ts";
import type { ByteString, Compare, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import type { Layout } from "../../storage/layout.ts";
import type { Claim } from "./claim.ts";
import { entryOf } from "./entry.ts";
import { type Envelope, encodeStored } from "./envelope.ts";

/** Additional operations that are committed atomically with a message, and the comparisons that must hold for both. */
export interface ExtraOps {
  readonly compare?: readonly Compare[];
  readonly success: readonly RequestOp[];
  /** Permits an eager start (`../eager/eager-consumer.ts`), and is called with its claim. */
  readonly onEagerStart?: ((claim: Claim) => void) | undefined;
  /** Set if the sender only waits for the outcome. An eager start then needs no consumer that takes all messages. */
  readonly isAwaited?: boolean | undefined;
  /** Gets the responses of a successful `send`, unless they were lost. */
  readonly onResponses?: ((responses: readonly ResponseOp[]) => void) | undefined;
  /** Gets the revision of a successful `send`. */
  readonly onWritten?: ((revision: number) => void) | undefined;
  /** Stores the message at `key` instead of enqueuing it, and puts `wakeKeys`. The queue's owner enqueues it later. */
  readonly deferred?: { readonly key: ByteString; readonly wakeKeys: readonly ByteString[] };
}

/** Where a message is stored once it is ready. */
export interface MessageLocation {
  readonly partition: number;
  readonly priority: number;
  readonly messageId: ByteString;
  /** When a delayed message is due, in Unix milliseconds. */
  readonly dueMs?: number;
}

/** The send options that are stored with a message. */
interface StoredOptions {
  readonly key?: string;
  readonly id?: string;
  readonly delayMs?: number;
  readonly dueMs?: number;
  readonly sentAt?: number;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface NewMessage {
  readonly location: MessageLocation;
  readonly envelope: Envelope;
  /** The stored form, without the payload if that is in chunks. */
  readonly value: ByteString;
}

/** @param at the time of the send, in Unix milliseconds */
export function newMessage(
  location: MessageLocation,
  payload: ByteString,
  chunkCount: number,
  options: StoredOptions,
  at: number,
): NewMessage {
  const { key, id, delayMs = 0, dueMs = at + delayMs, sentAt = at, headers } = options;
  const envelope: Envelope = {
    l: location.partition,
    p: location.priority,
    at: sentAt,
    ...(key === undefined ? {} : { k: key }),
    ...(id === undefined ? {} : { i: id }),
    ...(chunkCount === 0 ? {} : { c: chunkCount }),
    ...(headers === undefined ? {} : { h: headers }),
  };
  return {
    location: dueMs > at ? { ...location, dueMs } : location,
    envelope,
    value: encodeStored({ envelope, payload: chunkCount === 0 ? payload : "" }),
  };
}

/** The conditions and expiring keys that the owner of a queue adds to a message in a transaction. */
export interface StagedExtras {
  readonly uniqueKey: ByteString | null;
  readonly puts: readonly StagedPut[];
}

/** Returns all writes of one message as data, which any process can apply later. */
export function stagedWriteOf(
  layout: Layout,
  { location, envelope, value }: NewMessage,
  groupKey: ByteString | null,
  chunks: readonly ByteString[],
  { compare = [], success, deferred }: ExtraOps,
  extras: StagedExtras,
): StagedWrite {
  assert(compare.length === 0, "a submission in a transaction has a comparison");
  const { partition, messageId, dueMs = 0 } = location;
  const { key, wakeKeys } = deferred ?? entryOf(layout, envelope, groupKey, messageId, messageId, dueMs);
  const append =
    groupKey !== null && dueMs === 0
      ? { prefix: layout.group(partition, groupKey), suffix: `.${messageId}`, value }
      : null;
  const puts = [
    ...(append === null ? [{ key, value }] : []),
    ...chunks.map((chunk, index) => ({ key: layout.chunk(messageId, index), value: chunk })),
    ...success.map((op) => {
      assert(op.type === "put" && op.request.lease === 0n, "a submission in a transaction has more than plain puts");
      return { key: op.request.key, value: op.request.value };
    }),
    ...extras.puts,
  ];
  return { uniqueKey: extras.uniqueKey, puts, append, wakeKeys };
}
