/**
 * Implements the semaphore of Curator and kazoo: the first waiter in a queue waits for a free permit, takes it, and
 * leaves the queue.
 */

import { OperationContext } from "../../client/context/operation-context.ts";
import { mismatch } from "../../client/coordination/errors.ts";
import type { Claim, ClaimRequest, Grant } from "../../client/drivers/driver.ts";
import type { QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Connection } from "./connection.ts";
import { Contender } from "./contender.ts";
import type { Context } from "./context.ts";
import { semaphorePaths, storedLimit, type ZooKeeperDialect } from "./layout.ts";
import { listPermits } from "./permits.ts";
import { Status } from "./protocol.ts";
import type { Session } from "./session.ts";
import type { SessionUse } from "./sessions.ts";
import { SHORT_LIST } from "./wait-queue.ts";
import { Waiter } from "./waiter.ts";
import { readNode, Watch } from "./znodes.ts";

/**
 * The time after which `tryAcquire` gives up on a stalled predecessor. While permits are free, it waits in the queue
 * like `acquire`.
 */
const STALLED_QUEUE_MS = 4_000;

/** The claims that hold a permit, by session, and by the semaphore's size and path. */
const holdersBySession = new WeakMap<Session, Map<string, Set<SemaphoreClaim>>>();

export class SemaphoreClaim implements Claim {
  readonly #use: SessionUse;
  readonly #session: Session;
  readonly #holders: Map<string, Set<SemaphoreClaim>>;
  readonly #key: string;
  readonly #dialect: ZooKeeperDialect;
  readonly #path: string;
  readonly #limit: number;
  readonly #request: ClaimRequest;
  readonly #waiter: Waiter;
  readonly #permit: Contender;
  #admitted = false;

  constructor(context: Context, path: string, limit: number, request: ClaimRequest) {
    this.#use = context.sessions.use(request.ttlMs);
    this.#session = this.#use.session;
    this.#holders = holdersBySession.get(this.#session) ?? new Map();
    holdersBySession.set(this.#session, this.#holders);
    this.#key = `${limit}${path}`;
    this.#dialect = context.dialect;
    this.#path = path;
    this.#limit = limit;
    this.#request = request;
    const { queue, permits } = semaphorePaths(context.dialect, path);
    const shared = { session: this.#session, dialect: context.dialect, request, limit };
    this.#waiter = new Waiter({ ...shared, parent: queue, role: "queue" });
    this.#permit = new Contender({ ...shared, parent: permits, role: "permit" });
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    this.#admitted ||= await this.#takePermit(await ctx.race(this.#session.connect()), ctx);
    if (!this.#admitted) return null;
    this.#holders.set(this.#key, (this.#holders.get(this.#key) ?? new Set()).add(this));
    await this.#waiter.remove(ctx);
    return this.#permit.grant();
  }

  release(ctx: OperationContext): Promise<void> {
    const holders = this.#holders.get(this.#key);
    if (holders?.delete(this) === true && holders.size === 0) this.#holders.delete(this.#key);
    return this.#use.endAfter(this.#permit.remove(ctx).then(() => this.#waiter.remove(ctx)));
  }

  lossAtRelease(): Promise<QuorateError | null> {
    return this.#permit.lossAtRelease();
  }

  async #takePermit(connection: Connection, ctx: OperationContext): Promise<boolean> {
    const { blocking } = this.#request;
    for (;;) {
      using watch = new Watch();
      const isFirst = await this.#waiter.isFirst(connection, watch);
      // A waiter counts the holders only to check their settings, which an equal one ahead of it has done.
      if (isFirst || !blocking || this.#waiter.ownBlocker?.limit !== storedLimit(this.#limit)) {
        const isFree =
          (isFirst && (await this.#isClearlyFree(connection))) ||
          (await this.#countOthers(connection, isFirst || !blocking ? watch : undefined)) < this.#limit;
        if (!isFree && !blocking) return false;
        if (isFirst && isFree) {
          if (this.#permit.created) return true;
          // Take a permit, then count the holders again, because clients of the other dialect use a different queue
          // and may have taken one too.
          await this.#permit.create(connection);
          continue;
        }
      }
      if (blocking) this.#request.waiting();
      using progressCtx = new OperationContext(nodeClock, blocking ? {} : { timeoutMs: STALLED_QUEUE_MS }, ctx);
      try {
        await progressCtx.race(watch.fired);
      } catch {
        ctx.throwIfDone();
        return false;
      }
    }
  }

  /**
   * Checks for a free permit without listing the holders, if this session has many. They have checked the other
   * holders' settings, and later ones have checked theirs.
   */
  async #isClearlyFree(connection: Connection): Promise<boolean> {
    if ((this.#holders.get(this.#key)?.size ?? 0) < SHORT_LIST) return false;
    const { permits } = semaphorePaths(this.#dialect, this.#path);
    const parent = await connection.send(connection.protocol.exists(permits, false), Status.noNode);
    return parent !== null && parent.stat.numChildren - Number(this.#permit.created) < this.#limit;
  }

  /**
   * Counts the other holders.
   * @throws QuorateError `MISMATCH` if a holder uses another semaphore size or dialect
   */
  async #countOthers(connection: Connection, watch?: Watch): Promise<number> {
    const { description } = this.#request;
    const other = this.#dialect === "curator" ? "kazoo" : "curator";
    const [holders, foreign] = await Promise.all([
      listPermits(connection, this.#dialect, this.#path, watch),
      listPermits(connection, other, this.#path),
    ]);
    if (foreign.length > 0) throw mismatch(description, `holders with dialect "${other}"`, `"${this.#dialect}"`);
    const limits = holders.map(({ limit }) => limit);
    if (this.#dialect === "kazoo" && limits.includes(null)) {
      const text = (await readNode(connection, this.#path))?.data?.toString() ?? "";
      if (/^\d+$/.test(text)) limits.push(storedLimit(Number(text)));
    }
    const different = limits.find((limit) => limit !== null && limit !== storedLimit(this.#limit));
    if (different !== undefined) throw mismatch(description, `${different} permits`, String(this.#limit));
    return holders.filter(({ name }) => !this.#permit.is(name)).length;
  }
}
