/**
 * One process's part in dividing the partitions, for the life of one session.
 *
 * Every member watches the same keys and computes the same shares from them. It claims the free partitions of its share,
 * and stops those outside it. A stale copy of the keys can only cause a failed claim or a needless move.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { reasonOf } from "../../context/error-message.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { listAndWatch, type RangeState } from "../../kv/list-and-watch.ts";
import { getOp, isAbsent, prefixRange, rangeAt } from "../../kv/requests.ts";
import { balanceShares } from "../../placement/shares.ts";
import { clientClosed } from "../../session/errors.ts";
import type { Session } from "../../session/session.ts";
import { evicted } from "../errors.ts";
import { Hold } from "../hold.ts";
import { dispose, stateOf } from "../hold-state.ts";
import { Lock } from "../mutex.ts";
import { FailureReport } from "./failure-report.ts";
import { type HandlerSettings, runHandler } from "./handler.ts";
import type { Joiner, JoinSettings } from "./join.ts";
import { decodeOwner, encodeOwner, instancePrefix } from "./layout.ts";

export interface MemberSettings extends HandlerSettings, JoinSettings {
  readonly value: string;
  readonly mismatch: (storedCount: string) => QuorateError;
  /** Outlasts a session: the members of one `own()` share it. */
  readonly joiner: Joiner;
}

/** A partition that the member claims, owns or releases. */
interface Tenure {
  readonly ctx: OperationContext;
  hold?: Lock;
}

/** Keeps the claims of a large share from delaying the session's renewals. */
const MAX_CLAIMS_IN_FLIGHT = 128;
const RECLAIM_DELAY_MS = 1_000;

export class PartitionsMember {
  readonly #settings: MemberSettings;
  readonly #session: Session;
  readonly #ctx: OperationContext;
  readonly #id: string;
  readonly #failures: FailureReport;
  readonly #tenures = new Map<number, Tenure>();
  readonly #running = new Set<Promise<void>>();
  /** The watched keys, as of `#revision`. */
  readonly #members = new Set<string>();
  readonly #owners: (string | undefined)[];
  #revision = 0;
  /** A failed claim has shown that the copy is stale until this revision. */
  #staleUntil = 0;
  #claimsInFlight = 0;
  #isScheduled = false;

  /** @param ctx must end with the session. The member cancels it if it fails. */
  constructor(settings: MemberSettings, session: Session, ctx: OperationContext) {
    this.#settings = settings;
    this.#session = session;
    this.#ctx = ctx;
    const { instanceId, layout, name } = settings;
    const prefix = instanceId === undefined ? "" : instancePrefix(instanceId);
    this.#id = `${prefix}${session.id.toString(16)}.${session.nextNumber()}`;
    this.#failures = new FailureReport(session, layout.failing + this.#id, name);
    this.#owners = Array.from({ length: settings.count }, () => undefined);
  }

  /** Joins, and serves until the context ends. Then releases everything, and rejects with the reason. */
  async run(): Promise<never> {
    const { layout, name, joiner, start } = this.#settings;
    const [session, ctx, key] = [this.#session, this.#ctx, layout.members + this.#id];
    const what = `a member of partitions ${JSON.stringify(name)}`;
    const revision = await joiner.join(this.#id, session, ctx);
    if (revision === null) throw evicted(what);
    const membership = new Hold(what, { session, key, revision });
    void start.warnWhileUnmet(session.store.clock, ctx);
    try {
      for await (const state of listAndWatch(session.store, prefixRange(layout.prefix), { signal: ctx.signal })) {
        // After a pause, the watch can show the expired keys before the session's timer fires.
        session.assertHeld();
        this.#apply(state);
        if (!this.#members.has(this.#id)) throw evicted(what);
        if (start.isMet) this.#schedule();
      }
      ctx.cancel(clientClosed());
    } catch (error) {
      ctx.cancel(error as QuorateError);
    }
    await Promise.all([dispose(membership), this.#failures.close(), ...this.#running]);
    throw ctx.reason;
  }

  #apply({ events, revision }: RangeState): void {
    const { layout, count, mismatch, start } = this.#settings;
    this.#revision = revision;
    for (const { type, kv } of events) {
      if (kv.key === layout.count && type === "put" && kv.value !== `${count}`) throw mismatch(kv.value);
      if (type === "put") this.#deleteIfAbandoned(kv);
      if (kv.key.startsWith(layout.members)) {
        this.#members[type === "put" ? "add" : "delete"](kv.key.slice(layout.members.length));
      } else if (kv.key.startsWith(layout.owners)) {
        const partition = Number(kv.key.slice(layout.owners.length));
        if (partition < count) this.#owners[partition] = type === "put" ? decodeOwner(kv.value).member : undefined;
        if (type === "put") start.noteOwner();
      }
    }
    start.noteMembers(this.#members.size);
  }

  /**
   * A store that returns from an outage renews all leases, so the keys of a lost session would last another TTL. The
   * handlers of a former member have settled or used up `handOverMs`, because its `run` has ended.
   */
  #deleteIfAbandoned({ key, value, createRevision }: KeyValue): void {
    const { layout, joiner } = this.#settings;
    const member = key.startsWith(layout.owners) ? decodeOwner(value).member : key.slice(key.lastIndexOf("/") + 1);
    if (member !== this.#id && joiner.hasJoinedAs(member)) void this.#session.writes.discard(key, createRevision);
  }

  /** Rebalances once for all changes of this event-loop iteration. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#session.store.clock.soon(() => {
      this.#isScheduled = false;
      if (!this.#ctx.isDone && this.#revision >= this.#staleUntil) this.#rebalance();
    });
  }

  #rebalance(): void {
    const assigned = balanceShares([...this.#members].sort(), this.#owners);
    for (const [partition, { hold, ctx }] of this.#tenures) {
      // A claim changes the shares, so it is judged only by a copy that includes it.
      if (hold === undefined || hold.fence > this.#revision || ctx.isDone) continue;
      if (this.#owners[partition] !== this.#id) void stateOf(hold)?.giveUp(() => evicted(hold.what));
      else if (assigned[partition] !== this.#id) ctx.cancel(moved(hold.what));
    }
    for (const [partition, member] of assigned.entries()) {
      if (member !== this.#id || this.#owners[partition] !== undefined || this.#tenures.has(partition)) continue;
      if (this.#claimsInFlight >= MAX_CLAIMS_IN_FLIGHT) return;
      const running = this.#serve(partition).finally(() => this.#running.delete(running));
      this.#running.add(running);
    }
  }

  async #serve(partition: number): Promise<void> {
    using ctx = new OperationContext(this.#session.store.clock, {}, this.#ctx);
    const tenure: Tenure = { ctx };
    this.#tenures.set(partition, tenure);
    try {
      await using hold = await this.#claim(partition);
      if (hold === null) return;
      tenure.hold = hold;
      this.#schedule();
      stateOf(hold)?.beginCallback();
      hold.signal.addEventListener("abort", () => ctx.cancel(hold.signal.reason as QuorateError));
      await runHandler(this.#settings, partition, hold, ctx, this.#failures);
      if (!hasCode(ctx.reason, "RELEASED")) return;
      const message = `the handler of ${hold.what} released its hold, and will start again: leave the release to own()`;
      this.#settings.warn("released", message);
      await this.#ctx.sleep(RECLAIM_DELAY_MS);
    } catch (error) {
      this.#ctx.cancel(error as QuorateError);
    } finally {
      this.#tenures.delete(partition);
      this.#schedule();
    }
  }

  /** Returns null if the partition has an owner, or the store is full. */
  async #claim(partition: number): Promise<Lock | null> {
    const { layout, name, value } = this.#settings;
    const [session, key] = [this.#session, `${layout.owners}${partition}`];
    this.#claimsInFlight += 1;
    try {
      const revision = await this.#create(key, encodeOwner(this.#id, value));
      if (revision === null) return null;
      return new Lock(`partition ${partition} of ${JSON.stringify(name)}`, { session, key, revision });
    } catch (error) {
      if (!hasCode(error, "NO_SPACE")) throw error;
      // The member stays, because no other could claim its partitions either.
      const subject = `partitions.own: cannot claim partitions of ${JSON.stringify(name)}, and keeps trying`;
      logOf(session.store.clock).warnOnce(`${subject}: ${reasonOf(error)}`, "QUORATE_PARTITION_ERROR", subject);
      await this.#ctx.sleep(RECLAIM_DELAY_MS);
      return null;
    } finally {
      this.#claimsInFlight -= 1;
    }
  }

  /**
   * Creates a key on the session and returns its revision, or null if it exists. A request that was sent is awaited even
   * after a stop, so that the member can delete the key before its process exits.
   */
  async #create(key: ByteString, value: string): Promise<number | null> {
    const request = { compare: [isAbsent(key)], success: [], failure: [getOp(key, { keysOnly: true })] };
    const settled = await this.#session.writes.transact(request, { key, value: byteStringOfText(value) }, this.#ctx);
    if (settled.applied) return settled.revision;
    this.#staleUntil = Math.max(this.#staleUntil, rangeAt(settled.responses, 0).kvs[0]?.createRevision ?? 0);
    return null;
  }
}

function moved(description: string): QuorateError {
  const message = `${description} moves to another process: save its state and return`;
  return new QuorateError("HANDED_OVER", GrpcStatus.cancelled, message);
}
