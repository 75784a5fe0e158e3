/** Lists the holders and waiters of a lock or semaphore, including those of Curator and kazoo. */
import type { OperationContext } from "../../client/context/operation-context.ts";
import type { DriverContender } from "../../client/drivers/driver.ts";
import type { Connection } from "./connection.ts";
import type { Context } from "./context.ts";
import { conflicts, type Entry, entriesOf, type Role, rolesInQueue, semaphorePaths } from "./layout.ts";
import { listPermits } from "./permits.ts";
import { WaitQueue } from "./wait-queue.ts";
import { confirmWithQuorum, listChildren, readNode } from "./znodes.ts";

type Holder = Pick<DriverContender, "label" | "fence">;
type Described = Entry & Holder;

export async function lockContenders(
  context: Context,
  parent: string,
  role: Role,
  ctx: OperationContext,
): Promise<DriverContender[]> {
  const connection = await ctx.race(context.sessions.main().connect());
  const [, children] = await Promise.all([confirmWithQuorum(connection), listChildren(connection, parent)]);
  const queue = await describe(connection, parent, entriesOf(children, rolesInQueue(role)));
  const holders = holderCount(queue);
  return queue.map(({ label, fence, role: side }, index) => ({
    label,
    fence,
    holds: index < holders,
    ...((side === "read" || side === "write") && { side }),
  }));
}

/** Reads one holder. Many waiters can time out in a row, so this avoids listing the queue. */
export async function lockHolder(
  context: Context,
  parent: string,
  role: Role,
  ctx: OperationContext,
): Promise<Holder | null> {
  const connection = await ctx.race(context.sessions.main().connect());
  const known = WaitQueue.oldestListed(context.sessions.all, parent, role);
  return (
    (await readHolder(connection, parent, known)) ??
    readHolder(connection, parent, entriesOf(await listChildren(connection, parent), rolesInQueue(role))[0])
  );
}

export async function semaphoreHolder(context: Context, path: string, ctx: OperationContext): Promise<Holder | null> {
  const connection = await ctx.race(context.sessions.main().connect());
  const [first] = await listPermits(connection, context.dialect, path);
  return await readHolder(connection, semaphorePaths(context.dialect, path).permits, first);
}

export async function semaphoreContenders(
  context: Context,
  path: string,
  limit: number,
  ctx: OperationContext,
): Promise<DriverContender[]> {
  const connection = await ctx.race(context.sessions.main().connect());
  const { queue, permits } = semaphorePaths(context.dialect, path);
  const [, taken, children] = await Promise.all([
    confirmWithQuorum(connection),
    listPermits(connection, context.dialect, path),
    listChildren(connection, queue),
  ]);
  const [holders, waiters] = await Promise.all([
    describe(connection, permits, taken),
    describe(connection, queue, entriesOf(children, ["queue"])),
  ]);
  holders.sort((a, b) => Number(a.fence - b.fence));
  // The first Curator client in the queue creates its permit's znode before a permit is free.
  if (holders.length > limit && holders.at(-1)?.limit === null && waiters[0]?.limit === null) holders.pop();
  return [
    ...holders.map(({ label, fence }) => ({ label, fence, holds: true })),
    // A waiter gets its fencing token with its permit.
    ...waiters.map(({ label }) => ({ label, fence: 0n, holds: false })),
  ];
}

/** Counts the first znode and the readers that share the lock with it. */
function holderCount(queue: readonly Entry[]): number {
  const [first] = queue;
  const blocked = queue.findIndex((entry) => first !== undefined && entry !== first && conflicts(first, entry));
  return blocked === -1 ? queue.length : blocked;
}

/** Omits the znodes that have been deleted meanwhile. */
async function describe(connection: Connection, parent: string, entries: readonly Entry[]): Promise<Described[]> {
  const holders = await Promise.all(entries.map((entry) => readHolder(connection, parent, entry)));
  return entries.flatMap((entry, index) => (holders[index] ? [{ ...entry, ...holders[index] }] : []));
}

async function readHolder(connection: Connection, parent: string, entry: Entry | undefined): Promise<Holder | null> {
  const node = entry === undefined ? null : await readNode(connection, `${parent}/${entry.name}`);
  return node && { label: node.data?.toString() ?? "", fence: node.stat.czxid.readBigInt64BE() };
}
