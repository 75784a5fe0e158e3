/**
 * Divides a fixed number of partitions among processes. `layout.ts` has the keys, and `member.ts` the rebalancing.
 *
 * Guarantees: a partition's lock has one holder at a time, so no former owner's guarded write succeeds after its successor
 * has started. Shares differ by at most one, and a join or a leave moves only what that needs.
 *
 * Not guaranteed: a paused owner's handler may still run beside its successor, and `ownerOf` may be stale.
 */

import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { badValue, checkOptions, MISPLACED, type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import { processIdentity, processLabel } from "../../connection/process-identity.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { reasonOf } from "../../context/error-message.ts";
import { outsideHoldScope } from "../../context/hold-scope.ts";
import { type EndSignal, hasCode, isRetryable, OperationContext } from "../../context/operation-context.ts";
import { refuseInReplay } from "../../context/replay-guard.ts";
import { Cache } from "../../kv/cache.ts";
import { plain } from "../../kv/codec.ts";
import { describeNamed } from "../../kv/names.ts";
import { prefixRange } from "../../kv/requests.ts";
import { murmur3 } from "../../placement/murmur3.ts";
import { clusterContext } from "../../session/cluster-context.ts";
import { type PartitionCount, sharedPartitionCount } from "../../session/partition-count.ts";
import type { SessionSource } from "../../session/session.ts";
import { mismatch } from "../errors.ts";
import { sessionSourceOf } from "../option-rules.ts";
import type { PartitionHandler } from "./handler.ts";
import { Joiner } from "./join.ts";
import { COUNT, decodeOwner, OWNERS, type PartitionsLayout, partitionsLayout } from "./layout.ts";
import { type MemberSettings, PartitionsMember } from "./member.ts";
import { StartCondition } from "./start-condition.ts";
import { limitedWarnings } from "./warnings.ts";

/** Options for `Partitions`. */
export interface PartitionsOptions {
  /** The number of partitions, at most 4,096. The first `own` stores it, and a client with another gets `MISMATCH`. */
  readonly count: number;
  /** How long a handler may run after its signal has aborted, in ms. It is then fenced. Default 5 s. */
  readonly handOverMs?: number;
  /** How long a crashed process keeps its partitions, in ms, rounded up to whole seconds. Default: `sessionTtlMs`. */
  readonly ttlMs?: number;
  /**
   * No partition is assigned until this many processes have joined. A call of `own` that has seen an owner never waits
   * again. Default 1.
   */
  readonly minMembers?: number;
}

/** Options for `Partitions.own`. */
export interface OwnOptions extends Pick<CallOptions, "signal"> {
  /** What `ownerOf` reports for this process, such as its URL. At most 512 bytes. Default: `host:pid`. */
  readonly value?: string;
  /** Replaces `PartitionsOptions.handOverMs` for this handler. */
  readonly handOverMs?: number;
  /**
   * A name of this process that survives a restart, such as its pod's. At most 512 bytes. The process joins when the
   * previous one of that name is gone, or after one TTL, so a crash loop holds only one share. Default: it joins at once.
   */
  readonly instanceId?: string;
  /** Replaces `PartitionsOptions.minMembers` for this call. */
  readonly minMembers?: number;
}

/** The owner of a partition. */
export interface PartitionOwner {
  readonly partition: number;
  /** The value that the owner passed to `own`. */
  readonly value: string;
  /** The fencing token, greater than that of every previous owner of the partition. */
  readonly fence: bigint;
}

/** Each process holds a copy of all owners. These limits keep it below 3 MB. */
export const MAX_PARTITIONS = 4_096;
const MAX_VALUE_BYTES = 512;
const DEFAULT_HAND_OVER_MS = 5_000;

function shortText(inner: Rule, example: string): Rule {
  return (value, call, name) => {
    const text = inner(value, call, name);
    if (byteStringOfText(text as string).length <= MAX_VALUE_BYTES) return text;
    throw badValue(value, call, name, `give at most ${MAX_VALUE_BYTES} bytes, such as ${example}`);
  };
}

const PARTITIONS: Spec<PartitionsOptions> = {
  count: required(is.integer(1, MAX_PARTITIONS)),
  handOverMs: is.positiveDuration,
  ttlMs: is.positiveDuration,
  minMembers: is.integer(1),
  [MISPLACED]: { instanceid: "pass it to own()" },
};
const OWN: Spec<OwnOptions> = {
  ...is.SIGNAL,
  value: shortText(is.textOrNumber, "a URL"),
  handOverMs: is.positiveDuration,
  instanceId: shortText(is.orNumber(is.nonEmptyText), "a pod's name"),
  minMembers: is.integer(1),
};

/** The copies that `ownerOf` reads, by prefix. All handles of a name share one, until the store closes. */
const ownerCaches = new WeakMap<Store, Map<ByteString, Promise<Cache<string>>>>();

/** A fixed number of partitions, each with one owner among the processes that call `own`. */
export class Partitions {
  readonly name: string;
  readonly count: number;
  readonly #source: SessionSource;
  readonly #client: readonly EndSignal[];
  readonly #description: string;
  readonly #layout: PartitionsLayout;
  readonly #storedCount: PartitionCount;
  readonly #handOverMs: number;
  readonly #minMembers: number;
  readonly #mismatch = (found: string): QuorateError =>
    mismatch(this.#description, `the count ${found}`, `${this.count}`);

  /**
   * @internal Use `q.partitions()`.
   * @param client ends when the client begins to close
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(source: SessionSource, name: string, options: PartitionsOptions, client?: EndSignal) {
    options = checkOptions("partitions", options, PARTITIONS);
    const { count, handOverMs = DEFAULT_HAND_OVER_MS, minMembers = 1 } = options;
    is.nameOf("set of partitions")(name, "partitions", "name");
    this.name = name;
    this.count = count;
    this.#source = sessionSourceOf("partitions", source, options);
    this.#client = client === undefined ? [] : [client];
    this.#layout = partitionsLayout(name);
    this.#description = describeNamed("partitions", name);
    this.#handOverMs = handOverMs;
    this.#minMembers = minMembers;
    this.#storedCount = sharedPartitionCount(source.store, {
      key: this.#layout.count,
      expected: count,
      mismatch: this.#mismatch,
    });
  }

  /** Returns the key's partition, which is the same in every process and release. Makes no request. */
  partitionOf(key: string | Uint8Array): number {
    return murmur3(is.orNumber(is.textOrBytes)(key, "partitions.partitionOf", "key"), 0) % this.count;
  }

  /**
   * Returns the owner of the key's partition, or null if it has none, as between two owners. The first call starts a
   * watch. Later calls make no request, so their result can be stale.
   * @throws QuorateError `MISMATCH`
   */
  async ownerOf(key: string | Uint8Array, options?: CallOptions): Promise<PartitionOwner | null> {
    const partition = this.partitionOf(is.orNumber(is.textOrBytes)(key, "partitions.ownerOf", "key"));
    options = checkOptions("partitions.ownerOf", options, is.CALL);
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    const keys = await ctx.race(this.#cache());
    const storedCount = keys.get(COUNT)?.value;
    if (storedCount !== undefined && storedCount !== `${this.count}`) throw this.#mismatch(storedCount);
    const entry = keys.get(`${OWNERS}${partition}`);
    return entry && { partition, value: decodeOwner(entry.value).value, fence: BigInt(entry.createRevision) };
  }

  /**
   * Takes a share of the partitions, and runs `handler` for each. It continues through outages and lost sessions.
   * A handler that throws is started again after a backoff, and one that returns keeps its partition.
   *
   * Resolves when the signal aborts or the client closes, once the partitions have been released.
   *
   * A partition is failing once its handler has thrown 3 times in a row, over at least 3 s. It has recovered when the
   * handler returns, or runs for 30 s, or twice as long as a slow failure took, up to 5 minutes.
   *
   * @throws QuorateError `MISMATCH`, or a lasting error of the store, such as `PERMISSION_DENIED`
   */
  async own(handler: PartitionHandler, options?: OwnOptions): Promise<void> {
    is.callback(handler, "partitions.own", "handler");
    refuseInReplay(`an owner of ${this.#description}`);
    const { store } = this.#source;
    const {
      value = processLabel(processIdentity(store)),
      handOverMs = this.#handOverMs,
      minMembers = this.#minMembers,
      instanceId,
      signal,
    } = checkOptions("partitions.own", options, OWN);
    using ctx = new OperationContext(
      store.clock,
      { ...(signal && { signal }), label: this.#description },
      ...this.#client,
    );
    const start = new StartCondition(this.name, minMembers);
    const joining = { name: this.name, layout: this.#layout, instanceId, start };
    const settings = {
      ...joining,
      count: this.count,
      mismatch: this.#mismatch,
      handler,
      value,
      handOverMs,
      warn: limitedWarnings(store.clock),
      joiner: new Joiner(joining),
    };
    await outsideHoldScope(() => outsideTrace(() => this.#keepJoining(settings, ctx)));
  }

  async #keepJoining(settings: MemberSettings, ctx: OperationContext): Promise<void> {
    const { store, replaces } = this.#source;
    const backoff = new Backoff(store.random, 100);
    while (!ctx.isDone) {
      try {
        await this.#storedCount.verify(ctx);
        const session = await this.#source.current({ signal: ctx.signal });
        using membership = new OperationContext(store.clock, {}, ctx, session);
        await new PartitionsMember(settings, session, membership).run();
      } catch (error) {
        if (ctx.isDone || (store.state.is === "closed" && store.state.error === null)) return;
        if (hasCode(error, "PERMISSION_DENIED")) throw permissionDenied(this.#layout, error);
        // The client itself warns about outages and lost sessions.
        if (hasCode(error, "EVICTED", "NO_SPACE")) {
          const message = `partitions.own: trying to join ${this.#description} again: ${reasonOf(error)}`;
          logOf(store.clock).warnOnce(message, "QUORATE_PARTITION_ERROR");
        } else if (hasCode(error, "SESSION_LOST", "SESSION_CLOSED")) {
          if (!replaces) throw error;
        } else if (!isRetryable(error) && !hasCode(error, "OUTCOME_UNKNOWN")) throw error;
      }
      await ctx.sleep(backoff.next()).catch(() => undefined);
    }
  }

  async #cache(): Promise<Cache<string>> {
    const { store } = this.#source;
    const { prefix } = this.#layout;
    const caches = ownerCaches.get(store) ?? new Map<ByteString, Promise<Cache<string>>>();
    const opening = caches.get(prefix) ?? Cache.open(store, prefixRange(prefix), { prefix, codec: plain });
    ownerCaches.set(store, caches.set(prefix, opening));
    try {
      const cache = await opening;
      if (cache.failed !== null) throw cache.failed;
      return cache;
    } catch (error) {
      // The next call starts a new watch.
      if (caches.get(prefix) === opening) caches.delete(prefix);
      throw error;
    }
  }
}

function permissionDenied({ prefix }: PartitionsLayout, cause: unknown): QuorateError {
  const prefixes = `${JSON.stringify(textOf(prefix))} and "session/"`;
  const message = `partitions.own: ${reasonOf(cause)}: grant read and write access to the prefixes ${prefixes}`;
  return new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, message, { cause });
}
