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
import type { SpaceGuard } from "../quota.ts";
import { type Done, execute, linearize, type ServiceContext } from "../service-context.ts";

/** A key in the line. Another that is put under the same name later has another revision. */
export interface Place {
  readonly key: ByteString;
  /** That created it. */
  readonly revision: number;
}

/** A place as a call came to it. */
interface Visit extends Place {
  /** The revision of the call's own write. */
  readonly written: number;
  /** Nobody older stood there. */
  readonly isFirst: boolean;
}

/** What etcd's library gives a caller without a lease. Nobody renews it. */
const OWN_LEASE_SECONDS = 60;
/** After a deletion that failed, as while there is no leader. */
const GIVE_UP_AGAIN_MS = 1_000;
/** No deletion will be made by this member any more, or for this caller. */
const HOPELESS: ReadonlySet<string> = new Set(["SERVER_STOPPED", "PERMISSION_DENIED", "USER_EMPTY"]);

type TxnDone = Extract<Done, { type: "txn" }>;

export class Line {
  readonly #context: ServiceContext;
  readonly #space: SpaceGuard;
  readonly #prefix: ByteString;
  readonly #caller: Caller;

  constructor(context: ServiceContext, space: SpaceGuard, name: Uint8Array, caller: Caller) {
    this.#caller = caller;
    this.#context = context;
    this.#space = space;
    this.#prefix = `${byteString(name)}/`;
  }

  /** The oldest key, as this member has it. @throws QuorateError if the caller may not see who stands here */
  get first(): KeyValue | null {
    this.#caller.read(this.#prefix, this.#end);
    return this.#read(this.#oneOf({ sortOrder: SortOrder.ascend }));
  }

  /**
   * Comes in at the end, and resolves when nobody older stands there. A lease stands in a line once: who comes again has the
   * place it had. A call that fails, or whose caller has gone, leaves.
   */
  async take(asked: LeaseId, value: ByteString, call: Call): Promise<Place & { readonly lease: LeaseId }> {
    const lease = asked === 0n ? await this.#grant() : asked;
    for (;;) {
      const visit = await this.#come(lease, value, call);
      const place = { key: visit.key, revision: visit.revision, lease };
      if (wasHad(visit)) return place;
      try {
        if (!(await this.#turn(visit, call))) continue;
        // The caller's login or permission may have been revoked while it waited.
        this.#caller.read(this.#prefix, this.#end);
        return place;
      } catch (error) {
        await this.#giveUp(visit);
        throw error;
      }
    }
  }

  /** Changes what the key says. False: somebody else stands there, or nobody. */
  async proclaim({ key, revision }: Place, value: ByteString): Promise<boolean> {
    // No key was ever created by it: it would stand for "there is none".
    if (revision === 0) return false;
    const request = { ...plainPut, key, value, ignoreLease: true };
    return await this.#change({ key, ...createdBy(revision) }, { type: "put", request });
  }

  /** False: it was left already. */
  leave({ key, revision }: Place): Promise<boolean> {
    return this.#change({ key, ...createdBy(revision) }, deletionOf(key));
  }

  /** Calls `changed` after each change in the line, in a turn of its own. Returns the way to stop. */
  follow(changed: () => void): () => void {
    return this.#watch(this.#prefix, this.#end, changed);
  }

  /**
   * Writes the lease's place in the line, if it is as this call has seen it. So a call that was given up, and whose write was
   * held back, can't take the place from the next one.
   */
  async #come(lease: LeaseId, value: ByteString, call: Call): Promise<Visit> {
    const key = `${this.#prefix}${BigInt.asUintN(64, lease).toString(16)}`;
    this.#space.check(key.length + value.length);
    let seen = this.#read({ ...wholeRange, key });
    for (;;) {
      if (call.cancelled) throw gone();
      const before = seen;
      const visitOf = ({ result, revision: written }: TxnDone): Visit | null => {
        if (!result.succeeded) return null;
        return { key, revision: before?.createRevision ?? written, written, isFirst: foundBy(result)?.key === key };
      };
      const request = {
        compare: [{ ...isEqual, key, target: CompareTarget.mod, modRevision: before?.modRevision ?? 0 }],
        success: [
          { type: "put", request: { ...plainPut, key, value, lease } },
          { type: "range", request: this.#oneOf({ sortOrder: SortOrder.ascend }) },
        ],
        failure: [{ type: "range", request: { ...wholeRange, key } }],
      } as const;
      // Whoever was told that it took too long may never come again.
      const late = (result: CommandResult): void => {
        const visit = result.type === "txn" ? visitOf(result) : null;
        if (visit !== null && !wasHad(visit)) void this.#giveUp(visit);
      };
      const done = await this.#commit(request, { late });
      const visit = visitOf(done);
      if (visit !== null) return visit;
      seen = foundBy(done.result);
    }
  }

  /** Resolves when nobody older stands there. False: another call has come to the place since. */
  async #turn({ key, revision, written, isFirst }: Visit, call: Call): Promise<boolean> {
    const { replica, stopping } = this.#context;
    let wake = (): void => undefined;
    call.onCancel(() => wake());
    let isCertain = isFirst;
    for (;;) {
      if (call.cancelled) throw gone();
      if (stopping.aborted) throw etcdErrors.serverStopped();
      const own = this.#read({ ...wholeRange, key });
      if (own?.createRevision !== revision) throw expired();
      const before = this.#read(this.#oneOf({ sortOrder: SortOrder.descend, maxCreateRevision: revision - 1 }));
      if (before === null) {
        if (isCertain) return own.modRevision === written;
        // A member that is cut off may not have heard that the place is gone.
        await linearize(replica);
        isCertain = true;
        continue;
      }
      await new Promise<void>((resolve) => {
        const stops = [before.key, key].map((watched) => this.#watch(watched, "", () => wake()));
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
  async #giveUp({ key, written }: Visit): Promise<void> {
    const { clock } = this.#context;
    while (this.#read({ ...wholeRange, key })?.modRevision === written) {
      try {
        await this.#change({ key, target: CompareTarget.mod, modRevision: written }, deletionOf(key));
      } catch (error) {
        if (error instanceof QuorateError && HOPELESS.has(error.code)) return;
        await new Promise<void>((resolve) => clock.after(GIVE_UP_AGAIN_MS, resolve));
      }
    }
  }

  /** Does something to a key of which this holds. False: it does not hold. */
  async #change(condition: Partial<Compare> & Pick<Compare, "key" | "target">, operation: RequestOp): Promise<boolean> {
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
    assert(done.type === "txn", "a transaction is answered as one");
    return done;
  }

  #watch(key: ByteString, rangeEnd: ByteString, changed: () => void): () => void {
    const { replica, clock } = this.#context;
    const request = { key, rangeEnd, startRevision: 0, prevKv: false, noPut: false, noDelete: false };
    const begin = (): Watcher =>
      replica.watches.watch(request, {
        events: () => {
          clock.soon(changed);
          return true;
        },
        // What it has missed, as by a snapshot, nobody can tell it: it goes on from now, and the state says the rest.
        compacted: () =>
          clock.soon(() => {
            if (isStopped) return;
            watcher = begin();
            changed();
          }),
      });
    let isStopped = false;
    let watcher = begin();
    return () => {
      isStopped = true;
      watcher.cancel();
    };
  }

  /** Behind "/" comes "0". */
  get #end(): ByteString {
    return `${this.#prefix.slice(0, -1)}0`;
  }

  /** Asks for the one at an end of the line. */
  #oneOf(filter: { readonly sortOrder: number; readonly maxCreateRevision?: number }): RangeRequest {
    const everyone = { ...wholeRange, key: this.#prefix, rangeEnd: this.#end };
    return { ...everyone, limit: 1, sortTarget: SortTarget.create, ...filter };
  }

  /** As this member has it. */
  #read(request: RangeRequest): KeyValue | null {
    return this.#context.replica.keyspace.range(request).kvs[0] ?? null;
  }

  async #grant(): Promise<LeaseId> {
    this.#space.check(LEASE_BYTES);
    const id = BigInt.asUintN(63, this.#context.random.uint64()) || 1n;
    const command = encodeCommand({ type: "leaseGrant", id, ttl: OWN_LEASE_SECONDS });
    await execute(this.#context.replica, this.#caller.sign(command));
    return id;
  }
}

/** It was first when the call came: an earlier call may have been told that it has it. */
function wasHad({ isFirst, written, revision }: Visit): boolean {
  return isFirst && written !== revision;
}

/** What the range at the end of a transaction gave. */
function foundBy({ responses }: TxnResult): KeyValue | null {
  const found = responses.at(-1);
  assert(found?.type === "range", "a transaction answers each operation in its place");
  return found.result.kvs[0] ?? null;
}

function gone(): QuorateError {
  return new QuorateError("CANCELLED", GrpcStatus.cancelled, "the client canceled the request");
}

function expired(): QuorateError {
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

const wholeRange = {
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
