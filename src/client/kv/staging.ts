/** The interface through which a feature such as a queue adds writes to a transaction, without importing transactions. */

import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";

export interface StagedPut {
  readonly key: ByteString;
  readonly value: ByteString;
  /** The key expires no earlier than this many ms after it is written. */
  readonly keepMs?: number;
}

/** The writes of one task or message. They are plain data, so that any process can store them and apply them later. */
export interface StagedWrite {
  /** The key of one of `puts`. If it exists, the submission is a duplicate and writes nothing. */
  readonly uniqueKey: ByteString | null;
  readonly puts: readonly StagedPut[];
  /** Puts `<prefix><sequence><suffix>`, with a sequence number that is higher than all others under `prefix`. */
  readonly append: { readonly prefix: ByteString; readonly suffix: ByteString; readonly value: ByteString } | null;
  /** Keys to put with an empty value. Any number of submissions may share them. */
  readonly wakeKeys: readonly ByteString[];
  /**
   * @internal The puts and wake-up keys commit with the transaction's own keys, and never wait in an outbox, so no write that
   * follows the commit overtakes them. Such a write has no other parts.
   */
  readonly isImmediate?: true;
}

/**
 * Throws to reject a submission that follows `staged` others of its transaction.
 * @param added how many of these `staged + 1` submissions no earlier call has admitted; by default all
 */
export type Admit = (staged: number, ctx: OperationContext, added?: number) => Promise<void>;

/** A part of a destination that has its own limit, such as the backlog of one key. */
export interface StagedPart {
  readonly prefix: ByteString;
  readonly admit: Admit;
}

/** Collects the submissions of one transaction to one store. */
export interface Staging {
  /** @internal Set if the submissions are already in the database, so that refusing plain text would protect nothing. */
  readonly isCommitted?: boolean;
  /** @internal Replaces the ID from the client's clock, which orders the backlog of a key. For a single submission. */
  readonly messageId?: ByteString;
  /** Runs a call of a handle. The transaction aborts if its callback returns first. */
  run<T>(call: () => Promise<T>): Promise<T>;
  /**
   * Adds a submission, after those of earlier calls. Resolves to null, or for a duplicate to the value of its `uniqueKey`.
   * @param destination identifies the queue
   * @param admit throws to reject the submission; `staged` counts the earlier ones for `destination`
   * @throws QuorateError `INVALID_ARGUMENT` if the transaction would exceed a limit
   */
  add(
    write: StagedWrite,
    destination: ByteString,
    options: CallOptions,
    admit: Admit,
    part?: StagedPart,
  ): Promise<ByteString | null>;
  /** @internal Writes a batch of the submissions that other transactions have committed, so that a count includes them. */
  flush?(ctx: OperationContext): Promise<unknown>;
  /** @internal */
  readonly inbox?: StagingInbox;
}

/** The committed submissions that `flush` has left, and that a count misses. */
export interface StagingInbox {
  readonly isBehind: boolean;
  /** Writes up to about `max` of them. */
  drain(max: number, ctx: OperationContext): Promise<void>;
}

/** What a target with keys of its own needs of one attempt of a transaction. Each attempt has one such object. */
export interface TransactionAttempt {
  readonly signal: AbortSignal;
  /** Calls `listener` once the attempt has committed or aborted. */
  onEnd(listener: () => void): void;
  /** Aborts the attempt, even if its callback returns. */
  fail(error: unknown): void;
}

/** A store's keys in a transaction, as text. */
export interface TransactionKeys {
  get(key: string): Promise<{ readonly value: string } | null>;
  put(key: string, value: string): Promise<void>;
  delete(key: string): Promise<void>;
}

/** A task type, queue or entity type, which `tx.on()` accepts. */
export interface TransactionTarget<Handle> {
  /** Called by `tx.on()`. Applications do not call it. */
  joinTransaction(
    stagingFor: (store: Store) => Staging,
    keysFor: (store: Store) => TransactionKeys,
    attempt: TransactionAttempt,
  ): Handle;
}
