/** Locks, read-write locks and elections: a queue of sequential znodes, in which each waiter watches one ahead of it. */
import type { ElectedLeader } from "../../client/coordination/interfaces.ts";
import type { ElectionDriver, LeaderClaim, LockDriver } from "../../client/drivers/driver.ts";
import type { Connection } from "./connection.ts";
import type { Context } from "./context.ts";
import { type Entry, entriesOf, type Role } from "./layout.ts";
import { lockContenders, lockHolder } from "./status.ts";
import { SHORT_LIST } from "./wait-queue.ts";
import { Waiter } from "./waiter.ts";
import { confirmWithQuorum, listChildren, readNode, Watch } from "./znodes.ts";

export function lockDriver(context: Context, parent: string, role: Role): LockDriver<LeaderClaim> {
  return {
    claim(request) {
      const use = context.sessions.use(request.ttlMs);
      const { session } = use;
      const waiter = new Waiter({ session, dialect: context.dialect, request, parent, role });
      return {
        async acquire(ctx) {
          const connection = await ctx.race(session.connect());
          if (!request.blocking) return (await waiter.isFirst(connection)) ? waiter.grant() : null;
          for (;;) {
            // Avoids `using`, which costs about 0.3 µs more than `finally` on Node 26.
            const watch = new Watch();
            try {
              if (await waiter.isFirst(connection, watch)) return waiter.grant();
              request.waiting();
              await ctx.race(watch.fired);
            } finally {
              watch[Symbol.dispose]();
            }
          }
        },
        release: (ctx) => use.endAfter(waiter.remove(ctx)),
        lossAtRelease: () => waiter.lossAtRelease(),
        proclaim: async (value, ctx) => !session.ended && waiter.setValue(await ctx.race(session.connect()), value),
      };
    },
    contenders: (ctx) => lockContenders(context, parent, role, ctx),
    holder: (ctx) => lockHolder(context, parent, role, ctx),
  };
}

export function electionDriver(context: Context, path: string): ElectionDriver {
  const connectAndCatchUp = async (): Promise<Connection> => {
    const connection = await context.sessions.main().connect();
    await confirmWithQuorum(connection);
    return connection;
  };
  return {
    ...lockDriver(context, path, "candidate"),
    leader: (ctx) => ctx.race(connectAndCatchUp().then((connection) => new LeaderReader(connection, path).read())),
    async *watch(ctx) {
      const reader = new LeaderReader(await ctx.race(connectAndCatchUp()), path);
      for (;;) {
        using watch = new Watch();
        yield await reader.read(watch);
        await ctx.race(watch.fired);
      }
    },
  };
}

/** Reads an election's leader. It remembers the candidates, because those that join later cannot overtake them. */
class LeaderReader {
  readonly #connection: Connection;
  readonly #path: string;
  #candidates: Entry[] = [];

  constructor(connection: Connection, path: string) {
    this.#connection = connection;
    this.#path = path;
  }

  /** `watch` fires when the leader or its value changes. */
  async read(watch?: Watch): Promise<ElectedLeader | null> {
    for (let misses = 0; ; misses++) {
      // Try the last leader and its successors, for as long as that is cheaper than a listing.
      if (misses > 1 + this.#candidates.length / SHORT_LIST || this.#candidates.length === 0) {
        await this.#list();
        if (this.#candidates.length === 0 && watch !== undefined) await this.#list(watch);
      }
      const [first] = this.#candidates;
      if (first === undefined) return null;
      const node = await readNode(this.#connection, `${this.#path}/${first.name}`, watch);
      if (node !== null) return { fence: node.stat.czxid.readBigInt64BE(), value: node.data?.toString() ?? "" };
      this.#candidates.shift();
    }
  }

  async #list(watch?: Watch): Promise<void> {
    this.#candidates = entriesOf(await listChildren(this.#connection, this.#path, watch), ["candidate"]);
  }
}
