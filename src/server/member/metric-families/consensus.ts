/** Metrics for leadership, proposals, linearizable reads and the member's identity. */

import type { Metrics } from "../../../shared/metrics/metrics.ts";
import type { Replica } from "../../replica/interface.ts";
import type { ClusterView } from "../cluster-view.ts";
import { ETCD_CLUSTER_VERSION, ETCD_VERSION, QUORATE_VERSION } from "../version.ts";

export function addConsensusMetrics(metrics: Metrics, replica: Replica, view: ClusterView): void {
  const { counters } = replica;
  metrics.gauge("etcd_server_has_leader", "Whether a leader is known: 1 or 0.", () => (view.hasLeader ? 1 : 0));
  metrics.gauge("etcd_server_is_leader", "Whether this member is the leader: 1 or 0.", () => (view.isLeader ? 1 : 0));
  metrics.gauge("etcd_server_is_learner", "Whether this member is a learner: 1 or 0.", () => (view.isLearner ? 1 : 0));
  metrics.total(
    "etcd_server_leader_changes_seen_total",
    "Number of leader changes seen by this member.",
    () => counters.leaderChanges,
  );
  // As in etcd, the value is a log index, so it does not reset when the process restarts.
  metrics.gauge(
    "etcd_server_proposals_committed_total",
    "Index of the last committed entry.",
    () => replica.status().engine.commit,
  );
  metrics.gauge(
    "etcd_server_proposals_applied_total",
    "Index of the last applied entry.",
    () => replica.status().engine.applied,
  );
  metrics.gauge(
    "etcd_server_proposals_pending",
    "Number of pending proposals on this member.",
    () => replica.status().pending,
  );
  metrics.total(
    "etcd_server_proposals_failed_total",
    "Number of failed proposals on this member.",
    () => counters.proposalsFailed,
  );
  metrics.total(
    "quorate_proposals_dropped_total",
    "Number of writes that were not applied because their calls had already timed out or been cancelled.",
    () => counters.proposalsDropped,
  );
  metrics.total(
    "etcd_server_read_indexes_total",
    "Number of linearizable reads requested.",
    () => counters.readIndexes,
  );
  metrics.total(
    "etcd_server_slow_read_indexes_total",
    "Number of linearizable reads that timed out.",
    () => counters.slowReadIndexes,
  );
  metrics.total(
    "etcd_server_read_indexes_failed_total",
    "Number of read index requests that were refused and retried.",
    () => counters.readIndexesFailed,
  );
  metrics.total(
    "etcd_server_heartbeat_send_failures_total",
    "Number of heartbeats and other control messages that this member could not send as leader.",
    () => counters.leaderSendFailures,
  );
  metrics.gauge(
    "etcd_server_snapshot_apply_in_progress_total",
    "Whether a snapshot from the leader is being loaded: 1 or 0.",
    () => Number(counters.installingSnapshot),
  );
  metrics.total(
    "etcd_server_learner_promote_successes",
    "Number of learners that this member promoted as leader.",
    () => counters.learnersPromoted,
  );
  const promotionFailures = metrics.counter(
    "etcd_server_learner_promote_failures",
    "Number of failed learner promotions.",
  );
  counters.onPromotionFailure = (reason) => promotionFailures.add(1, { Reason: reason });

  // Scripts written for etcd match the first series as text. Queries written for Quorate 0.1 use the second.
  metrics.collected("gauge", "etcd_server_version", "Version of the etcd API that this member implements.", () => [
    [{ server_version: ETCD_VERSION }, 1],
    [{ server_version: ETCD_VERSION, quorate_version: QUORATE_VERSION }, 1],
  ]);
  metrics.observed("gauge", "etcd_server_id", "Member ID in hexadecimal.", () => 1, {
    server_id: replica.memberId.toString(16),
  });
  metrics.observed("gauge", "etcd_cluster_version", "Major and minor version of the cluster's etcd API.", () => 1, {
    cluster_version: ETCD_CLUSTER_VERSION.split(".", 2).join("."),
  });
}
