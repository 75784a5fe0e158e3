/**
 * The wait queue of the Lock and Election services. It uses the key layout of etcd's clients: each waiter has the key
 * `<name>/<lease in hexadecimal>`, and the oldest key holds the lock. These services therefore share a queue with
 * `etcdctl lock` and client libraries.
 *
 * A lease has one key per queue, which several calls may share: a call waiting on this member, a cancelled call on
 * another member whose deletion is still pending, or a retry. Each call therefore writes the key when it joins, and
 * owns the key as long as that write is the latest:
 *
 * - A cancelled call deletes the key only if it owns it. It never deletes a key that was already at the head when it
 *   joined, because an earlier call may have acquired the lock.
 * - A waiting call acquires the lock only if its key is at the head and it owns the key. If another call has written
 *   the key since, it writes the key again.
 *
 * All older keys already exist when a key is created, and a deleted key cannot return with its old revision, so a call
 * can wait for its predecessors using only this member's state. At the end, a linearizable read confirms that its own
 * key still exists.
 */
import { assert, GrpcStatus, QuorateError } from "../../../errors.ts";
import { byteString } from "../../../shared/wire/byte-string.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import {
  type ByteString,
  type Compare,
  CompareResult,
  CompareTarget,
  type KeyValue,
  type LeaseId,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
  type TxnResult,
} from "../../../shared/wire/kv.ts";
import type { ProposeOptions } from "../../replica/interface.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/keyspace.ts";
import { LEASE_BYTES } from "../../state-machine/leases.ts";
import type { Watcher } from "../../state-machine/watch.ts";
import type { Caller } from "../access/access.ts";
import type { Call } from "../grpc-listener.ts";
import type { QuotaGuard } from "../quota.ts";
import {
  type CommandSuccess,
  execute,
  installed,
  linearize,
  NO_TIMEOUT,
  type ServiceContext,
} from "../service-context.ts";

/** A key in the wait queue. A key that is deleted and created again has a different revision. */
export interface WaiterKey {
  readonly key: ByteString;
  /** The key's create revision. */
  readonly revision: number;
}

/** A waiter key as one call saw it when it joined the queue. */
interface JoinResult extends WaiterKey {
  /** The revision of the call's own write. */
  readonly written: number;
  /** True if the queue had no older key. */
  readonly isFirst: boolean;
}

/** TTL of the lease that is granted to a caller without one, as in etcd's library. The lease is never renewed. */
const DEFAULT_LEASE_SECONDS = 60;
/** Delay before retrying a failed deletion, for example while there is no leader. */
const DELETE_RETRY_MS = 1_000;
/** Error codes after which retrying a deletion cannot succeed on this member or for this caller. */
const PERMANENT_ERRORS: ReadonlySet<string> = new Set(["SERVER_STOPPED", "PERMISSION_DENIED", "USER_EMPTY"]);

type TxnDone = Extract<CommandSuccess, { type: "txn" }>;

export class WaitQueue {
  readonly #context: ServiceContext;
  readonly #space: QuotaGuard;
  readonly #prefix: ByteString;
  readonly #caller: Caller;

  constructor(context: ServiceContext, space: QuotaGuard, name: Uint8Array, caller: Caller) {
    this.#caller = caller;
    this.#context = context;
    this.#space = space;
    this.#prefix = `${byteString(name)}/`;
  }

  /**
   * The oldest key in this member's local state, or null if the queue is empty.
   * @throws QuorateError if the caller may not read the queue's keys
   */
  get first(): KeyValue | null {
    this.#caller.checkRead(this.#prefix, this.#rangeEnd);
    return this.#read(this.#edgeRequest({ sortOrder: SortOrder.ascend }));
  }

  /**
   * Joins the queue, and resolves when no older key remains. Grants a new lease if `requestedLease` is 0. A lease has
   * only one key in a queue, so a repeated call keeps its position. A call that fails or is cancelled while waiting
   * deletes the key if it still owns it.
   */
  async acquire(
    requestedLease: LeaseId,
    value: ByteString,
    call: Call,
  ): Promise<WaiterKey & { readonly lease: LeaseId }> {
    const lease = requestedLease === 0n ? await this.#grant() : requestedLease;
    for (;;) {
      const joined = await this.#join(lease, value, call);
      const waiter = { key: joined.key, revision: joined.revision, lease };
      if (wasAlreadyHead(joined)) return waiter;
      try {
        if (!(await this.#waitForHead(joined, call))) continue;
        // The caller's login or permission may have been revoked while it waited.
        this.#caller.checkRead(this.#prefix, this.#rangeEnd);
        return waiter;
      } catch (error) {
        await this.#abandon(joined);
        throw error;
      }
    }
  }

  /** Updates the key's value. Returns false if the key was deleted or has a different create revision. */
  async proclaim({ key, revision }: WaiterKey, value: ByteString): Promise<boolean> {
    // Reject revision 0, because a comparison with create revision 0 matches a missing key, and the put would then run
    // for a key that does not exist.
    if (revision === 0) return false;
    const request = { ...plainPut, key, value, ignoreLease: true };
    return await this.#commitIf({ key, ...createdBy(revision) }, { type: "put", request });
  }

  /** Deletes the key. Returns false if it was already deleted or has a different create revision. */
  leave({ key, revision }: WaiterKey): Promise<boolean> {
    return this.#commitIf({ key, ...createdBy(revision) }, deletionOf(key));
  }

  /**
   * Calls `changed` in a later event-loop iteration after each change to the queue. Returns a function that
   * unsubscribes.
   */
  subscribe(changed: () => void): () => void {
    return this.#watch(this.#prefix, this.#rangeEnd, changed);
  }

  /**
   * Writes the lease's key, on the condition that it is unchanged since this call read it. This prevents the delayed
   * write of a cancelled call from taking ownership away from a later call.
   */
  async #join(lease: LeaseId, value: ByteString, call: Call): Promise<JoinResult> {
    const key = `${this.#prefix}${BigInt.asUintN(64, lease).toString(16)}`;
    this.#space.check(key.length + value.length);
    const { replica } = this.#context;
    while (!replica.keyspace.hasData) await installed(replica);
    let seen = this.#read({ ...rangeDefaults, key });
    for (;;) {
      if (call.cancelled) throw cancelledError();
      const before = seen;
      const toJoinResult = ({ result, revision: written }: TxnDone): JoinResult | null => {
        if (!result.succeeded) return null;
        return {
          key,
          revision: before?.createRevision ?? written,
          written,
          isFirst: lastRangeResult(result)?.key === key,
        };
      };
      const request = {
        compare: [{ ...isEqual, key, target: CompareTarget.mod, modRevision: before?.modRevision ?? 0 }],
        success: [
          { type: "put", request: { ...plainPut, key, value, lease } },
          { type: "range", request: this.#edgeRequest({ sortOrder: SortOrder.ascend }) },
        ],
        failure: [{ type: "range", request: { ...rangeDefaults, key } }],
      } as const;
      // If the write commits after the call has timed out, remove the key, because the client may never retry.
      const late = (result: CommandResult): void => {
        const joined = result.type === "txn" ? toJoinResult(result) : null;
        if (joined !== null && !wasAlreadyHead(joined)) void this.#abandon(joined);
      };
      const done = await this.#commit(request, { late });
      const joined = toJoinResult(done);
      if (joined !== null) return joined;
      seen = lastRangeResult(done.result);
    }
  }

  /**
   * Resolves when no older key remains. Returns false if another call has written the key since this call joined.
   * @throws QuorateError if the call is cancelled, the member stops, the key is deleted, or the linearizable read fails
   */
  async #waitForHead({ key, revision, written, isFirst }: JoinResult, call: Call): Promise<boolean> {
    const { replica, stopping } = this.#context;
    let wake = (): void => undefined;
    call.onCancel(() => wake());
    let isCertain = isFirst;
    for (;;) {
      while (!replica.keyspace.hasData) await installed(replica, NO_TIMEOUT);
      if (call.cancelled) throw cancelledError();
      if (stopping.aborted) throw etcdErrors.serverStopped();
      const own = this.#read({ ...rangeDefaults, key });
      if (own?.createRevision !== revision) throw sessionExpiredError();
      const predecessor = this.#read(
        this.#edgeRequest({ sortOrder: SortOrder.descend, maxCreateRevision: revision - 1 }),
      );
      if (predecessor === null) {
        if (isCertain) return own.modRevision === written;
        // A partitioned member may not have applied the deletion of this key yet.
        await linearize(replica);
        isCertain = true;
        continue;
      }
      await new Promise<void>((resolve) => {
        const stops = [predecessor.key, key].map((watched) => this.#watch(watched, "", () => wake()));
        wake = () => {
          for (const stop of stops) stop();
          stopping.removeEventListener("abort", wake);
          resolve();
        };
        stopping.addEventListener("abort", wake);
      });
    }
  }

  /**
   * Deletes the key if this call still owns it, retrying on transient errors. An abandoned key would block all later
   * waiters.
   */
  async #abandon({ key, written }: JoinResult): Promise<void> {
    const { clock, replica } = this.#context;
    while (!replica.keyspace.hasData || this.#read({ ...rangeDefaults, key })?.modRevision === written) {
      try {
        await this.#commitIf({ key, target: CompareTarget.mod, modRevision: written }, deletionOf(key));
      } catch (error) {
        if (error instanceof QuorateError && PERMANENT_ERRORS.has(error.code)) return;
        await new Promise<void>((resolve) => clock.after(DELETE_RETRY_MS, resolve));
      }
    }
  }

  /** Runs `operation` if `condition` holds. Returns whether it held. */
  async #commitIf(
    condition: Partial<Compare> & Pick<Compare, "key" | "target">,
    operation: RequestOp,
  ): Promise<boolean> {
    const compare = { ...isEqual, ...condition };
    const { result } = await this.#commit({ compare: [compare], success: [operation], failure: [] });
    return result.succeeded;
  }

  async #commit(request: TxnRequest, options?: ProposeOptions): Promise<TxnDone> {
    const done = await execute(
      this.#context.replica,
      this.#caller.sign(encodeCommand({ type: "txn", request })),
      options,
    );
    assert(done.type === "txn", "a txn command returns a txn result");
    return done;
  }

  #watch(key: ByteString, rangeEnd: ByteString, changed: () => void): () => void {
    const { replica, clock } = this.#context;
    const request = { key, rangeEnd, startRevision: 0, prevKv: false, noPut: false, noDelete: false };
    const startWatcher = (): Watcher =>
      replica.watches.watch(request, {
        events: () => {
          clock.soon(changed);
          return true;
        },
        // The missed events are unavailable, for example after a snapshot was installed. Watch again from the current
        // revision, and let the caller reread the state.
        compacted: () =>
          clock.soon(() => {
            if (isStopped) return;
            watcher = startWatcher();
            changed();
          }),
      });
    let isStopped = false;
    let watcher = startWatcher();
    return () => {
      isStopped = true;
      watcher.cancel();
    };
  }

  /** The range end of the prefix. "0" is the character after "/". */
  get #rangeEnd(): ByteString {
    return `${this.#prefix.slice(0, -1)}0`;
  }

  /** Builds a request for the oldest (ascending) or newest (descending) key in the queue. */
  #edgeRequest(filter: { readonly sortOrder: number; readonly maxCreateRevision?: number }): RangeRequest {
    const allWaiters = { ...rangeDefaults, key: this.#prefix, rangeEnd: this.#rangeEnd };
    return { ...allWaiters, limit: 1, sortTarget: SortTarget.create, ...filter };
  }

  /** Returns the first matching key in this member's local state, or null. */
  #read(request: RangeRequest): KeyValue | null {
    return this.#context.replica.keyspace.range(request).kvs[0] ?? null;
  }

  async #grant(): Promise<LeaseId> {
    this.#space.check(LEASE_BYTES);
    const id = BigInt.asUintN(63, this.#context.random.uint64()) || 1n;
    const command = encodeCommand({ type: "leaseGrant", id, ttl: DEFAULT_LEASE_SECONDS });
    await execute(this.#context.replica, this.#caller.sign(command));
    return id;
  }
}

/**
 * Returns true if the key already existed at the head of the queue when the call joined, so an earlier call may have
 * acquired the lock.
 */
function wasAlreadyHead({ isFirst, written, revision }: JoinResult): boolean {
  return isFirst && written !== revision;
}

/** Returns the key found by the transaction's last operation, which must be a range, or null if it found none. */
function lastRangeResult({ responses }: TxnResult): KeyValue | null {
  const found = responses.at(-1);
  assert(found?.type === "range", "the transaction's last response is a range response");
  return found.result.kvs[0] ?? null;
}

function cancelledError(): QuorateError {
  return new QuorateError("CANCELLED", GrpcStatus.cancelled, "the client canceled the request");
}

function sessionExpiredError(): QuorateError {
  return new QuorateError("UNKNOWN", GrpcStatus.unknown, "mutex: session is expired");
}

function createdBy(revision: number): Pick<Compare, "target" | "createRevision"> {
  return { target: CompareTarget.create, createRevision: revision };
}

function deletionOf(key: ByteString): RequestOp {
  return { type: "deleteRange", request: { key, rangeEnd: "", prevKv: false } };
}

const plainPut = { lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false } as const;

const isEqual = {
  result: CompareResult.equal,
  rangeEnd: "",
  version: 0,
  createRevision: 0,
  modRevision: 0,
  value: "",
  lease: 0n,
} as const;

const rangeDefaults = {
  rangeEnd: "",
  limit: 0,
  revision: 0,
  sortOrder: SortOrder.none,
  sortTarget: SortTarget.key,
  serializable: true,
  keysOnly: false,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
} as const;
