import type { Connection } from "./connection.ts";
import { type Entry, entriesOf, semaphorePaths, type ZooKeeperDialect } from "./layout.ts";
import { listChildren, readNode, type Watch } from "./znodes.ts";

/** Lists the permits that the clients of one dialect have taken from the semaphore at `path`. */
export async function listPermits(
  connection: Connection,
  dialect: ZooKeeperDialect,
  path: string,
  watch?: Watch,
): Promise<Entry[]> {
  const { permits } = semaphorePaths(dialect, path);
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
