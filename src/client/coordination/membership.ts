/**
 * Group membership: tracks the members that are currently alive.
 *
 *     group/<name>//<member>    one key for each member, on its session's lease; value: the value that it publishes
 *
 *     join ──▶ member: Membership ──(leave, or its session ends)──▶ removed
 *
 * Guarantees: at most one member has a given name. A member that dies is removed after its session's TTL. A watcher
 * receives the members as of a single revision, and again after each change, but may skip short-lived states.
 *
 * Not guaranteed: a listed member may already be dead when a client calls it.
 */

import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { stoppable } from "../connection/stoppable.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { getOp, isAbsent, isCreatedAt, prefixRange, rangeAt, rangeRequest } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { taken } from "./errors.ts";
import { Hold, type WaiterKey, whileHeld } from "./hold.ts";
import { IN_SESSION, JOIN } from "./option-rules.ts";
import { throwKeyLost } from "./wait-queue.ts";
import { withSession } from "./with-session.ts";

const EXPIRY_POLL_MS = 250;

/** Options for `Group`. */
export interface GroupOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
}

/** A current member of a group. */
export interface Member {
  readonly name: string;
  /** The value that the member published. */
  readonly value: string;
  /** The lease ID of the member's session. */
  readonly lease: bigint;
  /** The fencing token, greater than that of every previous member with this name. */
  readonly fence: bigint;
}

/** Membership of a group, returned by `join`. */
export class Membership extends Hold {
  /**
   * Publishes a new value for this member.
   * @throws QuorateError if the membership has ended; `EVICTED` if its key was deleted
   */
  async update(value: string, options?: CallOptions): Promise<void> {
    value = is.textOrNumber(value, "membership.update", "value");
    options = checkOptions("membership.update", options, is.CALL);
    this.assertHeld();
    const { session, key } = this;
    using ctx = new OperationContext(session.store.clock, { ...options, label: this.what }, session);
    const request = { compare: [isCreatedAt(key, Number(this.fence))], success: [], failure: [] };
    const settled = await ctx.raceWrite(this.what, () =>
      session.writes.transact(request, { key, value: byteStringOfText(value) }, ctx),
    );
    if (!settled.applied) await throwKeyLost(session, this.what, ctx);
  }

  /** Leaves the group. An alias of `release`. */
  leave(options?: CallOptions): Promise<void> {
    return this.release(options);
  }
}

/**
 * Tracks the live members of a group. A missing member may be partitioned but still running, so use a group for
 * discovery, not for mutual exclusion.
 */
export class Group {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string, options: GroupOptions = {}) {
    const { session } = checkOptions("group", options, IN_SESSION);
    this.name = name;
    this.#source = session ?? source;
    this.#prefix = namePrefix("group", name);
    this.#description = describeNamed("group", name);
  }

  /**
   * Joins the group.
   * @throws QuorateError `TAKEN` if the name is in use
   */
  async join(name: string, value = "", options?: CallOptions): Promise<Membership> {
    name = is.orNumber(is.nonEmptyText)(name, "group.join", "name");
    value = is.textOrNumber(value, "group.join", "value");
    options = checkOptions("group.join", options, JOIN);
    const description = `member ${JSON.stringify(name)} of ${this.#description}`;
    const key = this.#prefix + byteStringOfText(name);
    const lostLeases = new Set<LeaseId>();
    const waiter = await withSession(this.#source, { ...options, label: description }, (session, ctx) =>
      this.#join(session, key, value, description, ctx, lostLeases).finally(() => lostLeases.add(session.id)),
    );
    return new Membership(description, waiter);
  }

  /**
   * Joins, runs `use`, then leaves.
   * @throws QuorateError if the membership is lost before `use` finishes
   */
  async run<T>(
    use: (membership: Membership) => Promise<T>,
    name: string,
    value?: string,
    options?: CallOptions,
  ): Promise<T> {
    is.callback(use, "group.run", "use");
    options = checkOptions("group.run", options, JOIN);
    return await whileHeld(await this.join(name, value, options), use);
  }

  /** Returns the current members by name. */
  async members(options?: ReadOptions): Promise<ReadonlyMap<string, Member>> {
    options = checkOptions("group.members", options, is.READ);
    const { key, rangeEnd } = prefixRange(this.#prefix);
    return this.#toMembers((await this.#source.store.range(rangeRequest(key, { rangeEnd }), options)).kvs);
  }

  /** Yields the current members, and then the members again whenever they change. Short-lived states may be skipped. */
  watch(options: Pick<CallOptions, "signal"> = {}): AsyncGenerator<ReadonlyMap<string, Member>, void, undefined> {
    options = checkOptions("group.watch", options, is.SIGNAL);
    return stoppable(options.signal, (signal) => this.#watch(signal));
  }

  async *#watch(signal: AbortSignal): AsyncGenerator<ReadonlyMap<string, Member>, void, undefined> {
    for await (const { kvs } of listAndWatch(this.#source.store, prefixRange(this.#prefix), { signal })) {
      yield this.#toMembers(kvs.values());
    }
  }

  /** @param lostLeases the sessions on which an earlier attempt may have created the key. It waits for that key to expire. */
  async #join(
    session: Session,
    key: ByteString,
    value: string,
    description: string,
    ctx: OperationContext,
    lostLeases: ReadonlySet<LeaseId>,
  ): Promise<WaiterKey> {
    const request = { compare: [isAbsent(key)], success: [], failure: [getOp(key)] };
    for (;;) {
      const settled = await session.writes.take(request, { key, value: byteStringOfText(value) }, ctx);
      if (settled.applied) return { session, key, revision: settled.revision };
      const lease = rangeAt(settled.responses, 0).kvs[0]?.lease ?? 0n;
      if (!lostLeases.has(lease)) throw taken(description, lease);
      await ctx.sleep(EXPIRY_POLL_MS);
    }
  }

  #toMembers(kvs: Iterable<KeyValue>): ReadonlyMap<string, Member> {
    const members = new Map<string, Member>();
    for (const kv of kvs) {
      const name = textOf(kv.key.slice(this.#prefix.length));
      members.set(name, { name, value: textOf(kv.value), lease: kv.lease, fence: BigInt(kv.createRevision) });
    }
    return members;
  }
}
