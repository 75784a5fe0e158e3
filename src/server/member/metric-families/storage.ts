/** Metrics for keys, leases, watchers, the log and snapshots. */

import { bySuccess, exponentialBounds, LATENCY_BOUNDS, type Metrics } from "../../../shared/metrics/metrics.ts";
import type { ReplicaCounters, Sample } from "../../replica/counters.ts";
import type { Replica } from "../../replica/interface.ts";
import { CommandKind } from "../../state-machine/command.ts";

/** etcd's default for `--warning-apply-duration`. */
const SLOW_APPLY_MS = 100;

/** Values of the `op` label. */
const OPERATIONS: ReadonlyMap<number, string> = new Map([
  [CommandKind.put, "Put"],
  [CommandKind.deleteRange, "DeleteRange"],
  [CommandKind.txn, "Txn"],
  [CommandKind.compact, "Compaction"],
  [CommandKind.leaseGrant, "LeaseGrant"],
  [CommandKind.leaseRevoke, "LeaseRevoke"],
  [CommandKind.leaseCheckpoint, "LeaseCheckpoint"],
  [CommandKind.alarm, "Alarm"],
  [CommandKind.memberAttributes, "ClusterMemberAttrSet"],
  [CommandKind.auth, "Auth"],
]);

export function addStorageMetrics(metrics: Metrics, replica: Replica, openStreams: () => number): void {
  const { counters } = replica;
  metrics.gauge(
    "etcd_server_quota_backend_bytes",
    "Quota for live data in bytes, or 0 if unlimited.",
    () => replica.status().quotaBytes,
  );
  metrics.gauge(
    "quorate_storage_limit_bytes",
    "Size of live data at which writes are refused: the quota, or what fits into this member's memory if that is less.",
    () => {
      const { limitBytes, quotaBytes } = replica.status();
      return limitBytes ?? quotaBytes;
    },
  );
  metrics.total(
    "etcd_debugging_server_lease_expired_total",
    "Number of leases expired by this member.",
    () => counters.leasesExpired,
  );
  metrics.gauge("etcd_debugging_mvcc_keys_total", "Number of keys.", () => replica.keyspace.keyCount);
  metrics.gauge("etcd_debugging_mvcc_watcher_total", "Number of active watchers.", () => replica.watches.size);
  metrics.gauge(
    "etcd_debugging_mvcc_watch_stream_total",
    "Number of open gRPC streams, including watch streams.",
    openStreams,
  );
  metrics.total(
    "etcd_debugging_mvcc_events_total",
    "Number of events sent to watchers.",
    () => replica.watches.counters.events,
  );
  metrics.gauge(
    "etcd_debugging_mvcc_current_revision",
    "Current revision of the key-value store.",
    () => replica.keyspace.revision,
  );
  metrics.gauge(
    "etcd_debugging_mvcc_compact_revision",
    "Revision of the last compaction, or -1 if there was none.",
    () => replica.keyspace.compactRevision,
  );
  // Both size metrics report live data only. Alerting rules compare them with each other and with the quota, which
  // counts live data. If the total included history, those rules would call for a defragmentation that frees nothing.
  metrics.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of live data in bytes.", () => replica.status().liveBytes);
  metrics.gauge(
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "Size of live data in bytes; same as the total size.",
    () => replica.status().liveBytes,
  );
  metrics.gauge(
    "quorate_history_bytes",
    "Size of old key versions in bytes, excluding live data.",
    () => replica.status().historyBytes,
  );
  metrics.gauge(
    "quorate_disk_bytes",
    "Size of the log and snapshots on disk in bytes.",
    () => replica.status().diskBytes,
  );
  metrics.gauge("quorate_disk_full", "Whether the disk was full at the last write: 1 or 0.", () =>
    replica.status().diskFull ? 1 : 0,
  );
  metrics.gauge(
    "etcd_debugging_mvcc_slow_watcher_total",
    "Number of watchers that are behind.",
    () => replica.watches.slow,
  );
  metrics.gauge("etcd_debugging_auth_revision", "Revision of users and roles.", () => replica.keyspace.auth.revision);
  metrics.gauge(
    "etcd_debugging_mvcc_db_compaction_last",
    "Time of the last compaction in Unix seconds, or 0 if there was none since the start.",
    () => Math.floor(counters.lastCompactionAt / 1000),
  );
  addTotals(metrics, replica);
  addSamples(metrics, counters);
  addOperationDurations(metrics, counters);
}

function addTotals(metrics: Metrics, replica: Replica): void {
  const { counters } = replica;
  metrics.total("etcd_mvcc_range_total", "Number of ranges read.", () => replica.keyspace.counts.ranges);
  metrics.total("etcd_mvcc_put_total", "Number of puts applied.", () => replica.keyspace.counts.puts);
  metrics.total("etcd_mvcc_delete_total", "Number of deletes applied.", () => replica.keyspace.counts.deletes);
  metrics.total("etcd_mvcc_txn_total", "Number of multi-operation transactions.", () => replica.keyspace.counts.txns);
  metrics.total("etcd_debugging_lease_granted_total", "Number of leases granted.", () => counters.leasesGranted);
  metrics.total("etcd_debugging_lease_renewed_total", "Number of renewals as leader.", () => counters.leasesRenewed);
  metrics.total("etcd_debugging_lease_revoked_total", "Number of leases revoked.", () => counters.leasesRevoked);
  // etcd declares these two totals as gauges.
  metrics.gauge("etcd_disk_wal_write_bytes_total", "Bytes of entries appended to the log.", () => counters.logBytes);
  metrics.gauge(
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "Bytes of keys and values in applied puts.",
    () => replica.keyspace.counts.putBytes,
  );
}

function addSamples(metrics: Metrics, counters: ReplicaCounters): void {
  const observer = (name: string, help: string, bounds = LATENCY_BOUNDS): ((value: number) => void) => {
    const histogram = metrics.histogram(name, help, bounds);
    const divisor = name.endsWith("_seconds") ? 1000 : 1;
    return (value) => histogram.observe(value / divisor);
  };
  const sync = observer("etcd_disk_wal_fsync_duration_seconds", "Latency of write-ahead log syncs in seconds.");
  const write = observer("etcd_disk_wal_write_duration_seconds", "Latency of log writes, which include their sync.");
  counters.onSync = (ms) => {
    sync(ms);
    write(ms);
  };
  const observers: Record<Sample, (value: number) => void> = {
    applyBatch: observer("etcd_disk_backend_commit_duration_seconds", "Time to apply a batch to the in-memory store."),
    compactionPause: observer(
      "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
      "Duration of one step of freeing compacted history.",
      exponentialBounds(1, 13),
    ),
    compaction: observer(
      "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
      "Time from a compaction to its last step.",
      exponentialBounds(100, 14),
    ),
    leaseTtl: observer("etcd_debugging_lease_ttl_total", "TTL of granted leases in seconds.", exponentialBounds(1, 24)),
    snapshotSave: observer("etcd_debugging_snap_save_total_duration_seconds", "Time to write a local snapshot."),
    snapshotSync: observer("etcd_snap_fsync_duration_seconds", "Time to make a local snapshot durable."),
    receivedSnapshotSave: observer(
      "etcd_snap_db_save_total_duration_seconds",
      "Time to write a snapshot from the leader.",
      exponentialBounds(0.1, 10),
    ),
    receivedSnapshotSync: observer("etcd_snap_db_fsync_duration_seconds", "Time to make a received snapshot durable."),
  };
  counters.onSample = (sample, value) => observers[sample](value);
}

function addOperationDurations(metrics: Metrics, counters: ReplicaCounters): void {
  const bounds = exponentialBounds(0.0001, 20);
  const ranges = bySuccess(metrics.histograms("etcd_server_range_duration_seconds", "Time to read a range.", bounds));
  counters.onRange = (succeeded, ms) => ranges(succeeded).observe(ms / 1000);

  const applies = metrics.histograms("etcd_server_apply_duration_seconds", "Time to apply one command.", bounds);
  const slow = metrics.counter("etcd_server_slow_apply_total", `Commands that took over ${SLOW_APPLY_MS} ms.`).cell({});
  const byKind: ReturnType<typeof bySuccess>[] = [];
  counters.onApply = (kind, succeeded, ms) => {
    const series = byKind[kind] ?? bySuccess(applies, { op: OPERATIONS.get(kind) ?? "unknown", version: "v3" });
    byKind[kind] = series;
    series(succeeded).observe(ms / 1000);
    if (ms > SLOW_APPLY_MS) slow.value++;
  };
}
