/**
 * Implements the semaphore of Curator and kazoo: the first waiter in a queue waits for a free permit, takes it, and
 * leaves the queue.
 */
import { nodeClock } from "../../../shared/node/clock.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { mismatch } from "../../coordination/errors.ts";
import type { Claim, ClaimRequest, Grant } from "../../drivers/driver.ts";
import type { Connection } from "./connection.ts";
import { Contender } from "./contender.ts";
import type { Context } from "./context.ts";
import { type Entry, entriesOf, semaphorePaths, storedLimit, type ZooKeeperDialect } from "./layout.ts";
import type { Session } from "./session.ts";
import { listChildren, readNode, Watch } from "./znodes.ts";

/**
 * The time after which `tryAcquire` gives up on a stalled predecessor. While permits are free, it waits in the queue
 * like `acquire`.
 */
const STALLED_QUEUE_MS = 4_000;

export class SemaphoreClaim implements Claim {
  readonly #session: Session;
  readonly #dialect: ZooKeeperDialect;
  readonly #path: string;
  readonly #limit: number;
  readonly #request: ClaimRequest;
  readonly #waiter: Contender;
  readonly #permit: Contender;
  #admitted = false;

  constructor(context: Context, path: string, limit: number, request: ClaimRequest) {
    this.#session = context.session();
    this.#dialect = context.dialect;
    this.#path = path;
    this.#limit = limit;
    this.#request = request;
    const { queue, permits } = semaphorePaths(context.dialect, path);
    const shared = { session: this.#session, dialect: context.dialect, request, limit };
    this.#waiter = new Contender({ ...shared, parent: queue, role: "queue" });
    this.#permit = new Contender({ ...shared, parent: permits, role: "permit" });
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    this.#admitted ||= await this.#takePermit(await ctx.race(this.#session.connect()), ctx);
    if (!this.#admitted) return null;
    await this.#waiter.remove(ctx);
    return this.#permit.grant();
  }

  async release(ctx: OperationContext): Promise<void> {
    await this.#permit.remove(ctx);
    await this.#waiter.remove(ctx);
  }

  async #takePermit(connection: Connection, ctx: OperationContext): Promise<boolean> {
    const { blocking } = this.#request;
    for (;;) {
      using watch = new Watch();
      const predecessor = await this.#waiter.predecessor(connection);
      const taken = await this.#countOthers(connection, predecessor === null || !blocking ? watch : undefined);
      if (taken >= this.#limit && !blocking) return false;
      if (predecessor === null && taken < this.#limit) {
        if (this.#permit.created) return true;
        // Take a permit, then count the holders again, because clients of the other dialect use a different queue and
        // may have taken one too.
        await this.#permit.join(connection);
      } else if (predecessor === null || (await readNode(connection, predecessor, watch)) !== null) {
        using progressCtx = new OperationContext(nodeClock, blocking ? {} : { timeoutMs: STALLED_QUEUE_MS }, ctx);
        try {
          await progressCtx.race(watch.fired);
        } catch {
          ctx.throwIfDone();
          return false;
        }
      }
    }
  }

  /**
   * Counts the other holders.
   * @throws QuorateError `MISMATCH` if a holder uses another semaphore size or dialect
   */
  async #countOthers(connection: Connection, watch?: Watch): Promise<number> {
    const { description } = this.#request;
    const other = this.#dialect === "curator" ? "kazoo" : "curator";
    const [holders, foreign] = await Promise.all([
      this.#holders(connection, this.#dialect, watch),
      this.#holders(connection, other),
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

  async #holders(connection: Connection, dialect: ZooKeeperDialect, watch?: Watch): Promise<Entry[]> {
    const { permits } = semaphorePaths(dialect, this.#path);
    const entries = entriesOf(await listChildren(connection, permits, watch), ["permit"]);
    const held = await Promise.all(
      entries.map(async ({ name, sequence, limit }) => {
        if (!Number.isNaN(sequence)) return dialect === "curator";
        if (dialect === "curator" || limit !== null) return dialect === "kazoo";
        // A name of 32 hexadecimal digits is either a kazoo permit or part of a nested name's path. Only a permit is
        // ephemeral.
        const node = await readNode(connection, `${permits}/${name}`);
        return node !== null && node.stat.ephemeralOwner.readBigInt64BE() !== 0n;
      }),
    );
    return entries.filter((_, index) => held[index]);
  }
}
