/**
 * Who stands in a line, as etcd's clients make locks and elections of keys: `<name>/<lease in hexadecimal>`, and the oldest
 * key has it. So the services `Lock` and `Election` stand in one line with `etcdctl lock` and with libraries.
 *
 * A lease has one place, and its calls may share it: one that waits here, one that was given up there and whose end has yet
 * to be written, one that comes again. So a call writes the place when it comes, and the place is the call's as long as that
 * was the last write:
 *
 * - A call that gives up takes away only what is its own, and never a place that was first when it came: an earlier call may
 *   have been told that it has it.
 * - A call is told that it has the place only where the place is first and its own. Who finds another's writes it again.
 *
 * Who is older than a key stood there when it came, and who is gone never comes back as old: whose turn it is can be waited
 * for on this member alone. That the place itself still stands is asked of the cluster, at the end.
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
import { type CommandSuccess, execute, linearize, type ServiceContext } from "../service-context.ts";

/** A key in the line. Another that is put under the same name later has another revision. */
export interface WaiterKey {
  readonly key: ByteString;
  /** That created it. */
  readonly revision: number;
}

/** A place as a call came to it. */
interface JoinResult extends WaiterKey {
  /** The revision of the call's own write. */
  readonly written: number;
  /** Nobody older stood there. */
  readonly isFirst: boolean;
}

/** What etcd's library gives a caller without a lease. Nobody renews it. */
const DEFAULT_LEASE_SECONDS = 60;
/** After a deletion that failed, as while there is no leader. */
const DELETE_RETRY_MS = 1_000;
/** No deletion will be made by this member any more, or for this caller. */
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

  /** The oldest key, as this member has it. @throws QuorateError if the caller may not see who stands here */
  get first(): KeyValue | null {
    this.#caller.checkRead(this.#prefix, this.#rangeEnd);
    return this.#read(this.#edgeRequest({ sortOrder: SortOrder.ascend }));
  }

  /**
   * Comes in at the end, and resolves when nobody older stands there. A lease stands in a line once: who comes again has the
   * place it had. A call that fails, or whose caller has gone, leaves.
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

  /** Changes what the key says. False: somebody else stands there, or nobody. */
  async proclaim({ key, revision }: WaiterKey, value: ByteString): Promise<boolean> {
    // No key was ever created by it: it would stand for "there is none".
    if (revision === 0) return false;
    const request = { ...plainPut, key, value, ignoreLease: true };
    return await this.#commitIf({ key, ...createdBy(revision) }, { type: "put", request });
  }

  /** False: it was left already. */
  leave({ key, revision }: WaiterKey): Promise<boolean> {
    return this.#commitIf({ key, ...createdBy(revision) }, deletionOf(key));
  }

  /** Calls `changed` after each change in the line, in a turn of its own. Returns the way to stop. */
  subscribe(changed: () => void): () => void {
    return this.#watch(this.#prefix, this.#rangeEnd, changed);
  }

  /**
   * Writes the lease's place in the line, if it is as this call has seen it. So a call that was given up, and whose write was
   * held back, can't take the place from the next one.
   */
  async #join(lease: LeaseId, value: ByteString, call: Call): Promise<JoinResult> {
    const key = `${this.#prefix}${BigInt.asUintN(64, lease).toString(16)}`;
    this.#space.check(key.length + value.length);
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
      // Whoever was told that it took too long may never come again.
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

  /** Resolves when nobody older stands there. False: another call has come to the place since. */
  async #waitForHead({ key, revision, written, isFirst }: JoinResult, call: Call): Promise<boolean> {
    const { replica, stopping } = this.#context;
    let wake = (): void => undefined;
    call.onCancel(() => wake());
    let isCertain = isFirst;
    for (;;) {
      if (call.cancelled) throw cancelledError();
      if (stopping.aborted) throw etcdErrors.serverStopped();
      const own = this.#read({ ...rangeDefaults, key });
      if (own?.createRevision !== revision) throw sessionExpiredError();
      const predecessor = this.#read(
        this.#edgeRequest({ sortOrder: SortOrder.descend, maxCreateRevision: revision - 1 }),
      );
      if (predecessor === null) {
        if (isCertain) return own.modRevision === written;
        // A member that is cut off may not have heard that the place is gone.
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

  /** Leaves a place that is still the call's own. Who stays in line and waits for nothing would keep out all behind it. */
  async #abandon({ key, written }: JoinResult): Promise<void> {
    const { clock } = this.#context;
    while (this.#read({ ...rangeDefaults, key })?.modRevision === written) {
      try {
        await this.#commitIf({ key, target: CompareTarget.mod, modRevision: written }, deletionOf(key));
      } catch (error) {
        if (error instanceof QuorateError && PERMANENT_ERRORS.has(error.code)) return;
        await new Promise<void>((resolve) => clock.after(DELETE_RETRY_MS, resolve));
      }
    }
  }

  /** Does something to a key of which this holds. False: it does not hold. */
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
        // What it has missed, as by a snapshot, nobody can tell it: it goes on from now, and the state says the rest.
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

  /** Behind "/" comes "0". */
  get #rangeEnd(): ByteString {
    return `${this.#prefix.slice(0, -1)}0`;
  }

  /** Asks for the one at an end of the line. */
  #edgeRequest(filter: { readonly sortOrder: number; readonly maxCreateRevision?: number }): RangeRequest {
    const allWaiters = { ...rangeDefaults, key: this.#prefix, rangeEnd: this.#rangeEnd };
    return { ...allWaiters, limit: 1, sortTarget: SortTarget.create, ...filter };
  }

  /** As this member has it. */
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

/** It was first when the call came: an earlier call may have been told that it has it. */
function wasAlreadyHead({ isFirst, written, revision }: JoinResult): boolean {
  return isFirst && written !== revision;
}

/** What the range at the end of a transaction gave. */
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
