/** Locks, read-write locks and elections: a queue of sequential znodes, in which each waiter watches its predecessor. */
import type { ElectedLeader } from "../../coordination/interfaces.ts";
import type { ElectionDriver, LeaderClaim, LockDriver } from "../../drivers/driver.ts";
import type { Connection } from "./connection.ts";
import { Contender } from "./contender.ts";
import type { Context } from "./context.ts";
import { entriesOf, type Role } from "./layout.ts";
import { confirmWithQuorum, listChildren, readNode, Watch } from "./znodes.ts";

export function lockDriver(context: Context, parent: string, role: Role): LockDriver<LeaderClaim> {
  return {
    claim(request) {
      const session = context.session();
      const contender = new Contender({ session, dialect: context.dialect, request, parent, role });
      return {
        async acquire(ctx) {
          const connection = await ctx.race(session.connect());
          for (;;) {
            const predecessor = await contender.predecessor(connection);
            if (predecessor === null) return contender.grant();
            if (!request.blocking) return null;
            using watch = new Watch();
            if ((await readNode(connection, predecessor, watch)) !== null) await ctx.race(watch.fired);
          }
        },
        release: (ctx) => contender.remove(ctx),
        proclaim: async (value, ctx) => !session.ended && contender.setValue(await ctx.race(session.connect()), value),
      };
    },
  };
}

export function electionDriver(context: Context, path: string): ElectionDriver {
  const connectAndCatchUp = async (): Promise<Connection> => {
    const connection = await context.session().connect();
    await confirmWithQuorum(connection);
    return connection;
  };
  return {
    ...lockDriver(context, path, "candidate"),
    leader: (ctx) => ctx.race(connectAndCatchUp().then((connection) => readLeader(connection, path))),
    async *watch(ctx) {
      const connection = await ctx.race(connectAndCatchUp());
      for (;;) {
        using watch = new Watch();
        yield await readLeader(connection, path, watch);
        await ctx.race(watch.fired);
      }
    },
  };
}

async function readLeader(connection: Connection, path: string, watch?: Watch): Promise<ElectedLeader | null> {
  for (;;) {
    const [first] = entriesOf(await listChildren(connection, path, watch), ["candidate"]);
    if (first === undefined) return null;
    const node = await readNode(connection, `${path}/${first.name}`, watch);
    if (node !== null) return { fence: node.stat.czxid.readBigInt64BE(), value: node.data?.toString() ?? "" };
  }
}
