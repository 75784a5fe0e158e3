/**
 * A transaction's branch in a key-value store.
 *
 *     work     each read returns current data and revalidates the earlier reads; writes are buffered
 *              (pessimistic: a key is locked, under a lease, as soon as it is read or written)
 *     prepare  one etcd transaction: if no key that was read has changed and no conflicting lock exists
 *              ─▶ write the locks and the branch record, without a lease
 *     commit   one etcd transaction: if the record still exists ─▶ apply all writes and delete all locks
 *
 * An optimistic branch holds no locks during its work and does not wait during prepare, so it cannot deadlock. A
 * pessimistic branch waits for locks up to a timeout.
 *
 * From prepare onwards, every key that was read is locked, even in a branch that writes nothing. Otherwise two
 * transactions across two stores could each read a key that the other writes, and both commit (write skew).
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import {
  comparison,
  deleteOp,
  getOp,
  isAbsent,
  isCreatedAt,
  prefixRange,
  putOp,
  rangeAt,
  rangeRequest,
} from "../../client/kv/requests.ts";
import type { StagedWrite } from "../../client/kv/staging.ts";
import { updatedKeysOf } from "../../client/kv/transaction-turns.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, Compare, KeyValue, LeaseId, RequestOp, TxnResult } from "../../shared/wire/kv.ts";
import { conflict, sharedStore, transactionEnded } from "../errors.ts";
import type { Branch, PreparedVote, TransactionName } from "../participant.ts";
import { kvOf, withWrites } from "./buffered-writes.ts";
import {
  type BufferedWrite,
  branchKey,
  decodeBranch,
  encodeBranch,
  encodeRanges,
  othersReadLocks,
  outboxKey,
  RESERVED,
  rangeLock,
  readLock,
  reservationKey,
  writeLock,
  writeLocks,
} from "./layout.ts";
import { type Locking, noWriteLocks, OvertakenLocks, RangeLocks } from "./locks.ts";
import { permissionChecks, transactWith } from "./staged-writes.ts";
import { validateReads } from "./validate-reads.ts";

/**
 * Each read revalidates the earlier reads, unless more than this many keys have been read, because the store limits the
 * comparisons per request.
 */
const MAX_REVALIDATED_READS = 100;
/** The lease of the locks taken before prepare outlasts the transaction's timeout by this margin. */
const LEASE_MARGIN_MS = 10_000;
const MAX_LEASE_MS = 3_600_000;

/** The tasks and messages that commit with a branch; see `submissions.ts`. */
export interface AttachedSubmissions {
  readonly writes: readonly StagedWrite[];
  /** The keys that must still be absent and unreserved, with the values that they will get. */
  readonly unique: ReadonlyMap<ByteString, ByteString>;
  /** The puts that a prepared branch commits itself, instead of its outbox. */
  readonly immediate: ReadonlyMap<ByteString, ByteString>;
  /** One key that is written in each queue. */
  readonly sampleKeys: readonly ByteString[];
  preparedWrites(): ReadonlyMap<ByteString, BufferedWrite>;
}

/** The comparisons and operations of one read or lock acquisition. */
interface KeyAccess {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  /** The key ranges in which conflicting locks may exist. */
  readonly locks: readonly KeyRange[];
  readonly description: string;
}

export class StoreBranch implements Branch<StoreBranch> {
  readonly #participant: string;
  readonly #store: Store;
  readonly #name: TransactionName;
  readonly #ctx: OperationContext;
  readonly #endsAt: number;
  /** The mod revision of each key that was read, or 0 if the key did not exist. */
  readonly #reads = new Map<ByteString, number>();
  readonly #ranges: { readonly range: KeyRange; readonly revision: number }[] = [];
  #writes = new Map<ByteString, BufferedWrite>();
  /** Whether the branch may hold the write lock of a key whose write was undone. */
  #hasSpareLocks = false;
  /** The locks that this branch holds, with the revision at which each was created. */
  readonly #held = new Map<ByteString, number>();
  #lease: Promise<LeaseId> | null = null;
  /** The number of successful reads from the store. A `get` that is served from the write buffer is not counted. */
  #readCount = 0;
  /** Set at prepare, commit or rollback. No more locks may be taken afterwards. */
  #isWorkFinished = false;
  readonly #rangeLocks: RangeLocks;
  #submissions: AttachedSubmissions | null = null;

  constructor(participant: string, store: Store, name: TransactionName, { signal, timeoutMs }: CallOptions) {
    this.#participant = participant;
    this.#store = store;
    this.#name = name;
    this.#rangeLocks = new RangeLocks(name);
    this.#ctx = new OperationContext(store.clock, signal === undefined ? {} : { signal });
    this.#endsAt = store.clock.now() + Math.min(timeoutMs ?? MAX_LEASE_MS, MAX_LEASE_MS);
  }

  get handle(): this {
    return this;
  }

  async get(key: ByteString, locking: Locking | null): Promise<KeyValue | null> {
    const buffered = this.#writes.get(key);
    if (buffered !== undefined) return kvOf(key, buffered);
    const result = await this.#access(
      {
        compare: this.#noWriteLocks({ key, rangeEnd: "" }),
        success: [getOp(key)],
        locks: [writeLocks({ key, rangeEnd: "" })],
        description: this.#describeKey(key),
      },
      locking,
      locking === null ? null : { key: readLock(key, this.#name), value: "" },
    );
    const [kv = null] = rangeAt(result.responses, 0).kvs;
    const revision = kv?.modRevision ?? 0;
    const before = this.#reads.get(key);
    if (before !== undefined && before !== revision) throw this.#keyChangedError(key);
    this.#reads.set(key, revision);
    this.#readCount += 1;
    return kv;
  }

  async range(range: KeyRange, locking: Locking | null): Promise<readonly KeyValue[]> {
    const result = await this.#access(
      {
        compare: this.#noWriteLocks(range),
        success: [
          getOp(range.key, { rangeEnd: range.rangeEnd }),
          ...(locking === null ? [] : [getOp(rangeLock(this.#name), { keysOnly: true })]),
        ],
        locks: [writeLocks(range)],
        description: `a range starting at ${this.#describeKey(range.key)}`,
      },
      locking,
      locking === null
        ? null
        : { key: rangeLock(this.#name), value: encodeRanges([...this.#ranges.map((entry) => entry.range), range]) },
    );
    // Another participant's range lock has the same key. Prepare would report that as a conflict, which no retry resolves.
    const replaced = locking === null ? undefined : rangeAt(result.responses, 1).kvs[0];
    if (replaced !== undefined && replaced.lease !== (await this.#getLease())) throw sharedStore(this.#participant);
    const { kvs } = rangeAt(result.responses, 0);
    for (const { key, modRevision } of kvs) {
      const before = this.#reads.get(key);
      if (before !== undefined && before !== modRevision) throw this.#keyChangedError(key);
      this.#reads.set(key, modRevision);
    }
    this.#ranges.push({ range, revision: result.revision });
    this.#readCount += 1;
    return withWrites(range, kvs, this.#writes);
  }

  async write(key: ByteString, write: BufferedWrite, locking: Locking | null): Promise<void> {
    if (key.startsWith(RESERVED)) {
      throw invalidArgument(
        `the key ${JSON.stringify(textOf(key))} is reserved for transaction records: use a key outside ${RESERVED}`,
      );
    }
    if (locking !== null) await this.#lockForWrite(key, locking);
    this.#writes.set(key, write);
  }

  /**
   * Returns the value that a submission's unique key has, or that a committed outbox will give it; otherwise null. Unlike
   * `get`, it does not pin the revision, because the record of an existing task keeps changing.
   */
  async readUnique(key: ByteString, locking: Locking | null): Promise<ByteString | null> {
    const reservation = { key: reservationKey(key), rangeEnd: "" };
    if (locking !== null) await this.#lockForWrite(reservation.key, locking);
    const access = {
      compare: this.#noWriteLocks(reservation),
      success: [getOp(key), getOp(reservation.key)],
      locks: [writeLocks(reservation)],
      description: this.#describeKey(key),
    };
    const { responses } = await this.#access(access, null, null);
    return (rangeAt(responses, 0).kvs[0] ?? rangeAt(responses, 1).kvs[0])?.value ?? null;
  }

  /** Returns a function that discards all later writes. Reads and locks remain, so the reason for a refusal still holds at the commit. */
  markWrites(): () => void {
    const writes = new Map(this.#writes);
    return () => {
      this.#writes = writes;
      this.#hasSpareLocks = this.#held.size > 0;
    };
  }

  hasWritten(): boolean {
    return this.#writes.size > 0 || this.#submissions !== null;
  }

  /** Commits `submissions` with this branch. */
  attach(submissions: AttachedSubmissions): void {
    if (this.#isWorkFinished) throw transactionEnded();
    this.#submissions = submissions;
  }

  async prepare(call: CallOptions): Promise<PreparedVote> {
    this.#isWorkFinished = true;
    using ctx = new OperationContext(this.#store.clock, call);
    const writes = new Map([...this.#writes, ...(this.#submissions?.preparedWrites() ?? [])]);
    if (writes.size === 0 && this.#reads.size === 0 && this.#ranges.length === 0) {
      // A duplicate submission locks its ID and writes nothing.
      void this.#release();
      return "readOnly";
    }
    const reads = [...this.#reads.keys()].filter((key) => !this.#writes.has(key));
    const hasRanges = this.#ranges.length > 0;
    const ranges = hasRanges ? this.#ranges.map(({ range: { key, rangeEnd } }) => ({ key, rangeEnd })) : undefined;
    const record = encodeBranch({ participant: this.#participant, writes, reads, hasRanges, ranges });
    const success = [
      ...[...writes.keys()].map((key) => putOp(writeLock(key), this.#name)),
      ...reads.map((key) => putOp(readLock(key, this.#name), "")),
      ...(ranges === undefined ? [] : [putOp(rangeLock(this.#name), encodeRanges(ranges))]),
      putOp(branchKey(this.#name), record),
      // Otherwise the transaction could commit an outbox that its user may not apply.
      ...permissionChecks(this.#submissions?.sampleKeys ?? []),
    ];
    // Two comparisons per written key ensure that the commit fits the store's operation limit if the prepare does.
    const outbox = this.#submissions === null ? [] : [outboxKey(this.#name), writeLock(outboxKey(this.#name))];
    const unlocked = [...(this.#submissions?.immediate.keys() ?? [])].flatMap((key) => this.#noLocks(key));
    try {
      await this.#transact(success, ctx, [
        ...[branchKey(this.#name), ...outbox].map((key) => isAbsent(key)),
        ...unlocked,
      ]);
    } catch (error) {
      const stored = hasCode(error, "CONFLICT", "OUTCOME_UNKNOWN") ? await this.#readRecord(ctx) : null;
      if (stored === null) throw error;
      // All participants in this store use the same key, so only this branch's own record proves that it is prepared.
      if (stored.value !== record) throw sharedStore(this.#participant, decodeBranch(stored).participant);
      if (hasCode(error, "CONFLICT")) throw error;
    }
    void this.#release();
    return "yes";
  }

  async commitAlone(call: CallOptions): Promise<void> {
    this.#isWorkFinished = true;
    using ctx = new OperationContext(this.#store.clock, call);
    const locked = [...this.#held.keys()].map((key) => deleteOp(key));
    const writes = [...this.#writes].map(([key, write]) =>
      write === null ? deleteOp(key) : putOp(key, write.value, write.lease),
    );
    const staged = this.#submissions?.writes ?? [];
    // The validation of a read-only branch would wait for the branch's own write locks.
    if (writes.length + staged.length > 0 || this.#hasSpareLocks)
      await this.#transact([...writes, ...locked], ctx, [], staged);
    // A single read is already a consistent snapshot, so only multiple reads need validation.
    else if (this.#readCount > 1) await this.#validateReadOnly(ctx);
    void this.#release();
  }

  async rollback(): Promise<void> {
    this.#isWorkFinished = true;
    this.#ctx[Symbol.dispose]();
    await this.#release();
  }

  async #lockForWrite(key: ByteString, locking: Locking): Promise<void> {
    if (this.#held.has(writeLock(key))) return;
    const access = {
      compare: this.#noLocks(key),
      success: [],
      locks: [writeLocks({ key, rangeEnd: "" }), ...othersReadLocks(key, this.#name)],
      description: this.#describeKey(key),
    };
    await this.#access(access, locking, { key: writeLock(key), value: this.#name });
  }

  /**
   * Verifies that all reads of a read-only branch are consistent at one revision. Waits while any of the keys is
   * write-locked.
   */
  async #validateReadOnly(ctx: OperationContext): Promise<void> {
    const backoff = new Backoff(this.#store.random, 4, 100);
    const ranges = this.#ranges.map(({ range }) => range);
    for (;;) {
      const validation = await validateReads(this.#store, this.#reads, ranges, ctx.callOptions()).catch(
        (error: unknown) => {
          throw hasCode(error, "TOO_MANY_OPS") ? this.#tooLarge(this.#reads.size + ranges.length, error) : error;
        },
      );
      if (validation === "as read") return;
      if (validation === "changed") throw this.#readsChangedError();
      await ctx.sleep(backoff.next());
    }
  }

  /**
   * Executes `success` if all reads are unchanged, no conflicting locks exist, and the branch still holds its own
   * locks.
   */
  async #transact(
    success: readonly RequestOp[],
    ctx: OperationContext,
    extraCompares: readonly Compare[] = [],
    staged: readonly StagedWrite[] = [],
  ): Promise<void> {
    const overtaken = new OvertakenLocks(
      this.#reads.keys(),
      this.#ranges.map(({ range }) => range),
    );
    for (;;) {
      const rangeLocks = this.#rangeLocks.check([...this.#writes.keys()]);
      const ignored = overtaken.keys;
      const compare = [
        ...[...this.#reads].map(([readKey, modRevision]) => comparison(readKey, { modRevision })),
        ...[...this.#reads.keys()]
          .filter((readKey) => !this.#writes.has(readKey))
          .flatMap((readKey) => this.#noWriteLocks({ key: readKey, rangeEnd: "" }, ignored)),
        ...this.#ranges.flatMap(({ range, revision }) => [
          comparison(range.key, { modRevision: revision + 1 }, "<", range.rangeEnd),
          ...this.#noWriteLocks(range, ignored),
        ]),
        ...overtaken.compare,
        ...[...this.#writes.keys()].flatMap((writtenKey) => this.#noLocks(writtenKey, ignored)),
        ...(this.#writes.size === 0 ? [] : [rangeLocks.compare]),
        ...[...(this.#submissions?.unique.keys() ?? [])].flatMap((key) => [
          isAbsent(key),
          isAbsent(reservationKey(key)),
          ...this.#noWriteLocks({ key: reservationKey(key), rangeEnd: "" }),
        ]),
        ...[...this.#held].map(([lock, revision]) => isCreatedAt(lock, revision)),
        ...extraCompares,
      ];
      const request = { compare, success, failure: [rangeLocks.read, ...overtaken.reads] };
      let result: TxnResult & { readonly header: { readonly revision: number } };
      try {
        // Not wrapped in `ctx.race`, so that a write that was already sent is reported as having an unknown outcome.
        result = await (staged.length === 0
          ? this.#store.txn(request, ctx.callOptions())
          : transactWith(this.#store, request, staged, ctx));
      } catch (error) {
        if (!hasCode(error, "TOO_MANY_OPS")) throw error;
        if (ignored.length === 0) throw this.#tooLarge(compare.length, error);
        // The request has fitted without the comparisons for the ignored locks, so a retry can succeed.
        throw conflict(`a waiting write has locked keys that the transaction read in ${this.#participant}`);
      }
      if (result.succeeded) return;
      const ranges = rangeLocks.explain(rangeAt(result.responses, 0).kvs, result.header.revision);
      const hasLearned = overtaken.learn(overtaken.reads.flatMap((_, at) => rangeAt(result.responses, at + 1).kvs));
      if (ranges === "locked" || (ranges === "passed" && !hasLearned)) {
        const error = conflict(
          `another client changed or locked keys that the transaction uses in ${this.#participant}`,
        );
        const updatedKeys = [...this.#writes.keys()].filter((key) => this.#reads.has(key));
        updatedKeysOf.set(error, updatedKeys);
        throw error;
      }
    }
  }

  /**
   * Performs a read or lock acquisition at the current revision, provided that the earlier reads are unchanged. Waits
   * for conflicting locks of other transactions. If `lock` is given, acquires it atomically with the read.
   */
  async #access(
    access: KeyAccess,
    locking: Locking | null,
    lock: { readonly key: ByteString; readonly value: ByteString } | null,
  ): Promise<TxnResult & { readonly revision: number }> {
    const { clock, random } = this.#store;
    const before = this.#reads.size <= MAX_REVALIDATED_READS ? [...this.#reads] : [];
    const unchanged = before.map(([key, modRevision]) => comparison(key, { modRevision }));
    const deadline = locking === null ? Number.POSITIVE_INFINITY : clock.now() + locking.timeoutMs;
    const backoff = new Backoff(random, 4, 100);
    for (;;) {
      this.#ctx.throwIfDone();
      const isWrite = lock !== null && access.success.length === 0;
      const rangeLocks = this.#rangeLocks.check(isWrite ? [lock.key.slice(writeLock("").length)] : []);
      const result = await this.#ctx.race(
        this.#store.txn(
          {
            compare: [...access.compare, ...unchanged, ...(isWrite ? [rangeLocks.compare] : [])],
            success: [
              ...access.success,
              ...(lock === null ? [] : [putOp(lock.key, lock.value, await this.#getLease())]),
            ],
            failure: [
              rangeLocks.read,
              ...access.locks.map(({ key, rangeEnd: end }) => getOp(key, { rangeEnd: end, keysOnly: false })),
            ],
          },
          this.#callOptions(),
        ),
      );
      const { revision } = result.header;
      if (result.succeeded) {
        if (lock !== null && !this.#held.has(lock.key)) this.#held.set(lock.key, revision);
        return { ...result, revision };
      }
      const isBlocked = access.locks.some((_lock, at) =>
        rangeAt(result.responses, at + 1).kvs.some((kv) => !this.#held.has(kv.key)),
      );
      const ranges = isWrite ? rangeLocks.explain(rangeAt(result.responses, 0).kvs, revision) : "passed";
      if (!isBlocked && ranges === "outdated") continue;
      if (!isBlocked && ranges === "passed") throw this.#readsChangedError();
      if (clock.now() >= deadline) {
        throw conflict(
          `${access.description} was locked by another transaction for over ${locking?.timeoutMs} ms, possibly in a deadlock`,
        );
      }
      await this.#ctx.sleep(backoff.next());
    }
  }

  /** Returns comparisons that hold if no other transaction has a write lock in the range. */
  #noWriteLocks(range: KeyRange, ignored: readonly ByteString[] = []): Compare[] {
    return noWriteLocks(range, [...this.#held.keys(), ...ignored]);
  }

  /** Returns comparisons that hold if no other transaction has a read or write lock on the key. */
  #noLocks(key: ByteString, ignored: readonly ByteString[] = []): Compare[] {
    const readers = this.#held.has(readLock(key, this.#name))
      ? othersReadLocks(key, this.#name)
      : [prefixRange(readLock(key, ""))];
    return [
      ...this.#noWriteLocks({ key, rangeEnd: "" }, ignored),
      ...readers.map((range) => isAbsent(range.key, range.rangeEnd)),
    ];
  }

  /** Returns the record of the transaction's prepared branch, or null if there is none or it cannot be read. */
  async #readRecord(ctx: OperationContext): Promise<KeyValue | null> {
    try {
      const { kvs } = await ctx.race(this.#store.range(rangeRequest(branchKey(this.#name)), ctx.callOptions()));
      return kvs[0] ?? null;
    } catch {
      return null;
    }
  }

  /**
   * Returns the lease for locks taken before prepare. It outlasts the transaction's timeout, so it needs no
   * keep-alives.
   */
  #getLease(): Promise<LeaseId> {
    // A call that the application did not await can arrive here after the work has finished. Reject it, because a lock
    // that it took would not be released.
    if (this.#isWorkFinished) throw transactionEnded();
    this.#lease ??= (async () => {
      const remainingMs = Math.max(0, this.#endsAt - this.#store.clock.now()) + LEASE_MARGIN_MS;
      return (await this.#store.grantLease(Math.ceil(remainingMs / 1_000), 0n, this.#callOptions())).id;
    })();
    return this.#lease;
  }

  /**
   * Releases the locks taken before prepare by revoking their lease. Never throws, because the lease expires anyway.
   */
  async #release(): Promise<void> {
    const lease = this.#lease;
    if (lease === null) return;
    this.#lease = null;
    await lease.then((id) => this.#store.revokeLease(id)).catch(() => undefined);
  }

  #callOptions(): CallOptions {
    return { signal: this.#ctx.signal, timeoutMs: Math.max(1, this.#endsAt - this.#store.clock.now()) };
  }

  #describeKey(key: ByteString): string {
    return `the key ${JSON.stringify(textOf(key))} of ${this.#participant}`;
  }

  #readsChangedError(): QuorateError {
    return conflict(`another client changed keys that the transaction read in ${this.#participant}`);
  }

  #keyChangedError(key: ByteString): QuorateError {
    return conflict(`${this.#describeKey(key)} was changed after the transaction read it`);
  }

  #tooLarge(comparisons: number, cause: unknown): QuorateError {
    return new QuorateError(
      "TOO_MANY_OPS",
      GrpcStatus.invalidArgument,
      `the transaction reads ${this.#reads.size} keys and writes ${this.#writes.size} keys of ${this.#participant}, ` +
        `which needs ${comparisons} comparisons (two or three per key, and three per submitted id) and exceeds the store's limit (etcd: 128): ` +
        "use fewer keys, or raise --max-txn-ops",
      { cause },
    );
  }
}
