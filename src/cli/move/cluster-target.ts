/** Moves a store into running members, of Quorate or of etcd. */
import type { Store } from "../../client/connection/store.ts";
import { Kv } from "../../client/kv/kv.ts";
import { RECORD_OVERHEAD_BYTES } from "../../server/state-machine/record.ts";
import { type Cluster, withCluster } from "../backup/cluster.ts";
import { formatCount } from "../backup/format.ts";
import { moveNeedsProtection, removeTemporaryUsers, withProtection } from "../backup/protection.ts";
import { restore, warnAbout } from "../backup/restore.ts";
import { requireStartedMembers } from "../backup/restore-cluster.ts";
import { automaticRevision, raiseRevision } from "../backup/revision.ts";
import { restoreUsers } from "../backup/users.ts";
import type { Connection } from "../client-settings.ts";
import type { Display } from "./display.ts";
import { countKeys, readUnfinishedCopy } from "./marker.ts";
import type { Backup } from "./spool.ts";
import type { MoveTarget, Transfer } from "./target.ts";
import { verifyCopy } from "./verify.ts";

export function clusterTarget(connection: Connection, display: Display): MoveTarget {
  return {
    inspect: () =>
      withCluster(connection, display.warn, async (cluster) => {
        const { store } = cluster;
        await requireStartedMembers(cluster);
        const keys = await countKeys(store);
        const { quotaBytes = 0, isEtcd = false } = (await store.quota?.status()) ?? {};
        if (isEtcd)
          display.warn(
            "the target is etcd: fencing tokens keep rising only after a step with etcdutl, which the move prints",
          );
        if (isEtcd && quotaBytes === 0)
          display.warn("the target does not report its quota: check its --quota-backend-bytes");
        const contents = keys === 0 ? null : formatCount(keys);
        const etcd = isEtcd && { etcdRevision: (await Kv.on(store).if().commit()).revision };
        return {
          ...etcd,
          contents,
          copy: await readUnfinishedCopy(store),
          quotaBytes,
          bytesPerKey: RECORD_OVERHEAD_BYTES,
        };
      }),
    async requireProtectable(source) {
      if (!source.authEnabled) return;
      await withCluster(connection, display.warn, (cluster) => moveNeedsProtection(cluster, source));
    },
    fill: (transfer) =>
      withCluster(connection, display.warn, async (cluster) => {
        const backup = await prepareCluster(cluster, transfer, display);
        const copy = ({ store }: Cluster): Promise<number> => copyKeys(store, backup, transfer, display);
        const protects = await moveNeedsProtection(cluster, backup.metadata);
        return await (protects ? withProtection(cluster, connection, copy) : copy(cluster));
      }),
  };
}

/** Marks the target, reads the source, and gives the target its revision and users. */
export async function prepareCluster(cluster: Cluster, transfer: Transfer, display: Display): Promise<Backup> {
  const { store } = cluster;
  await transfer.marker.claim(store, transfer.hasCopy);
  const backup = await transfer.take();
  const { metadata } = backup;

  display.begin("copying");
  const { revision } = await Kv.on(store).if().commit();
  const { isEtcd = false } = (await store.quota?.status()) ?? {};
  // The step for etcd is part of the final instructions.
  if (!isEtcd) await raiseRevision(cluster, automaticRevision(metadata, revision), true);
  if (metadata.users.length + metadata.roles.length > 0) {
    await restoreUsers(cluster, metadata);
    await removeTemporaryUsers(cluster);
  }
  return backup;
}

/** Copies and verifies the keys, and removes the marker. Returns their number. */
export async function copyKeys(store: Store, backup: Backup, transfer: Transfer, display: Display): Promise<number> {
  const { marker } = transfer;
  const startedAt = performance.now();
  const result = await restore(marker.guard(store), backup.read(), {
    overwrite: false,
    leases: backup.metadata.leases,
  });
  // The verification accounts for skipped keys, and no IDs were issued after this backup.
  warnAbout({ ...result, skipped: 0, hasBlockIds: false }, display.warn);

  display.begin("verifying");
  const keys = await verifyCopy(store, backup, () => performance.now() - startedAt);
  await transfer.finish(backup);
  await marker.remove(store);
  return keys;
}
