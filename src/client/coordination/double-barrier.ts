/**
 * A double barrier: so many begin together, and end together.
 *
 *     double-barrier/<name>//in/<lease>.<n>      one who has come and has not left
 *     double-barrier/<name>//ready               all have come; since then nobody else may
 *
 *     enter ──▶ in ──(as many as it takes)──▶ ready: all go on ──▶ leave ──(nobody is in)──▶ ready is gone, all go on
 *                                                                                            the next round may begin
 *
 * Promises: `enter` resolves when as many as it takes were in at the same time; `leave` when all of the round have left
 * or are dead. Who comes while a round is under way waits for the next one.
 *
 * Does not promise: that all of a round still live when it begins: one that dies after it was counted counts as left. That
 * a round is no larger than it takes: who comes just before it begins is in it, too.
 *
 * Source: the ZooKeeper and etcd recipes of that name.
 */

import { checkOptions, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, TxnRequest } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { isResponseLost } from "../connection/no-space.ts";
import type { CallOptions } from "../connection/store.ts";
import { isRetryable, OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { follow } from "../kv/list-and-watch.ts";
import { described, namePrefix } from "../kv/names.ts";
import { deleteOp, getOp, isAbsent, isCreatedAt, prefixRange, putOp } from "../kv/requests.ts";
import { closedSharing } from "../session/errors.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { evicted } from "./errors.ts";
import { Hold, type Place } from "./hold.ts";
import { ACQUIRE, IN_SESSION } from "./option-rules.ts";
import { Line } from "./wait-queue.ts";
import { admit } from "./with-session.ts";

/** Options for `DoubleBarrier`. */
export interface DoubleBarrierOptions {
  /** The number of participants. All clients must use the same value. */
  readonly parties: number;
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
}

const DOUBLE_BARRIER: Spec<DoubleBarrierOptions> = { ...IN_SESSION, parties: required(is.integer(1)) };

/** Participation in one round of a double barrier. */
export class Participation extends Hold {
  readonly #done: (ctx: OperationContext) => Promise<void>;

  constructor(what: string, place: Place, done: (ctx: OperationContext) => Promise<void>, drop?: () => Promise<void>) {
    super(what, place, drop);
    this.#done = done;
  }

  /** Leaves the barrier and waits for all other participants to leave. */
  async leave(options?: CallOptions): Promise<void> {
    options = checkOptions("participation.leave", options, is.CALL);
    using ctx = new OperationContext(this.session.store.clock, { ...tryOnceIfZeroTimeout(options), what: this.what });
    await this.release(options.timeoutMs === 0 ? ctx.callOptions() : options);
    await this.#done(ctx);
  }
}

/** A reusable barrier that participants enter and leave together. A participant that dies counts as having left. */
export class DoubleBarrier {
  readonly name: string;
  readonly parties: number;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #ready: ByteString;
  readonly #line: Line;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `parties` is invalid */
  constructor(source: SessionSource, name: string, options: DoubleBarrierOptions) {
    const { parties, session } = checkOptions("doubleBarrier", options, DOUBLE_BARRIER);
    this.name = name;
    this.parties = parties;
    this.#source = session ?? source;
    this.#prefix = namePrefix("double-barrier", name);
    this.#ready = `${this.#prefix}ready`;
    this.#line = new Line(source.store, `${this.#prefix}in/`, described("double barrier", name));
  }

  /** Enters the barrier and waits for all other participants to enter. */
  async enter(options?: CallOptions): Promise<Participation> {
    options = checkOptions("doubleBarrier.enter", options, ACQUIRE);
    const { place, round } = await admit(this.#source, { ...options, what: this.#line.what }, async (session, ctx) => {
      const place = await this.#come(session, ctx);
      return { place, round: await this.#line.orLeave(place, this.#allCame(place, ctx)) };
    });
    return new Participation(
      this.#line.what,
      place,
      (ctx) => this.#allLeft(ctx, round),
      () => this.#drop(place),
    );
  }

  /** The last participant also ends the round, even if none waits in `leave`. */
  async #drop({ session, key, revision }: Place): Promise<void> {
    const participants = prefixRange(this.#line.prefix);
    await session.writes.discard(key, revision);
    await session.writes.deleteIf(this.#ready, isAbsent(participants.key, participants.rangeEnd));
  }

  /** Into the round that has not begun yet. */
  async #come(session: Session, ctx: OperationContext): Promise<Place> {
    const { prefix } = this.#line;
    for (;;) {
      const place = await this.#line.tryJoin(session, ctx, { prefix, compare: [isAbsent(this.#ready)] });
      if (place !== null) return place;
      await this.#allLeft(ctx);
    }
  }

  /** Resolves with the round that it is in: the revision at which it began. */
  async #allCame(place: Place, ctx: OperationContext): Promise<number> {
    for await (const { kvs } of this.#follow(ctx)) {
      if (kvs.get(place.key)?.createRevision !== place.revision) break;
      const ready = kvs.get(this.#ready);
      if (ready !== undefined) return ready.createRevision;
      if (kvs.size < this.parties) {
        ctx.beforeBlocking();
        continue;
      }
      // Whoever is the quickest; for all others it has been done.
      const compare = [isAbsent(this.#ready), isCreatedAt(place.key, place.revision)];
      await this.#surely({ compare, success: [putOp(this.#ready, "")], failure: [] }, ctx);
    }
    ctx.throwIfDone();
    await this.#line.look(place, [], ctx);
    throw evicted(this.#line.what);
  }

  /** Waits until a round (default: the present one) is over, which whoever sees it says. */
  async #allLeft(ctx: OperationContext, round?: number): Promise<void> {
    for await (const { kvs } of this.#follow(ctx)) {
      const ready = kvs.get(this.#ready);
      round ??= ready?.createRevision;
      if (ready === undefined || ready.createRevision !== round) return;
      if (kvs.size > 1) {
        ctx.beforeBlocking();
        continue;
      }
      const { key, rangeEnd } = prefixRange(this.#line.prefix);
      const success = [deleteOp(this.#ready)];
      await this.#surely({ compare: [isAbsent(key, rangeEnd)], success, failure: [getOp(this.#ready)] }, ctx);
    }
    ctx.throwIfDone();
    throw closedSharing();
  }

  #follow(ctx: OperationContext): ReturnType<typeof follow> {
    return follow(this.#source.store, prefixRange(this.#prefix), { signal: ctx.signal });
  }

  /** Makes a transaction that does no harm when it is made twice. */
  async #surely(request: TxnRequest, ctx: OperationContext): Promise<void> {
    const { store } = this.#source;
    const backoff = new Backoff(store.random);
    for (;;) {
      try {
        await ctx.race(store.txn(request, ctx.callOptions()));
        return;
      } catch (error) {
        ctx.throwIfDone();
        if (!isRetryable(error) && !isResponseLost(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }
}
