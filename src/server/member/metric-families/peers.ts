/** Metrics for traffic between members. Label values are member IDs in hexadecimal. */
import type { Clock, MemberId } from "../../../environment.ts";
import { exponentialBounds, type Labels, type Metrics } from "../../../shared/metrics/metrics.ts";
import type { PeerCounters, SnapshotDirection } from "../../replica/counters.ts";
import type { Replica } from "../../replica/interface.ts";

const to = (id: MemberId): Labels => ({ To: id.toString(16) });
const from = (id: MemberId): Labels => ({ From: id.toString(16) });

export function addPeerMetrics(metrics: Metrics, replica: Replica, clock: Clock): void {
  const { counters } = replica;
  const pair = (id: MemberId): Labels => ({ Local: replica.memberId.toString(16), Remote: id.toString(16) });
  const perPeer = (name: string, help: string, labels: typeof to, field: keyof PeerCounters): void =>
    metrics.collected("counter", name, help, () => [...counters.peers].map(([id, peer]) => [labels(id), peer[field]]));

  perPeer("etcd_network_peer_sent_bytes_total", "Message bytes sent to a peer.", to, "sentBytes");
  perPeer("etcd_network_peer_received_bytes_total", "Message bytes received from a peer.", from, "receivedBytes");
  perPeer("etcd_network_peer_sent_failures_total", "Dropped messages and unanswered probes.", to, "sendFailures");
  perPeer("etcd_network_disconnected_peers_total", "Number of lost peer connections.", pair, "disconnects");
  metrics.collected("gauge", "etcd_network_known_peers", "1 for each member of the cluster.", () =>
    replica.keyspace.members.list().map(({ id }) => [pair(id), 1]),
  );
  metrics.collected("gauge", "etcd_network_active_peers", "Whether a peer is connected: 1 or 0.", () => {
    const { connected } = replica.status();
    return [...counters.peers.keys()].map((id) => [pair(id), Number(connected.includes(id))]);
  });
  metrics.gauge("quorate_connected_peers", "Number of connected peers.", () => replica.status().connected.length);
  metrics.total("quorate_snapshots_sent_total", "Number of snapshots sent to peers.", () => counters.snapshotsSent);
  metrics.total(
    "quorate_snapshots_installed_total",
    "Number of leader snapshots installed.",
    () => counters.snapshotsInstalled,
  );

  const roundTrips = metrics.histograms(
    "etcd_network_peer_round_trip_time_seconds",
    "Round-trip time of probes to a peer.",
    exponentialBounds(0.0001, 16),
  );
  counters.onRoundTrip = (id, ms) => roundTrips(to(id)).observe(ms / 1000);

  const send = transferMetrics(metrics, clock, "send", to);
  const receive = transferMetrics(metrics, clock, "receive", from);
  counters.onSnapshotTransfer = (direction, id) => (direction === "send" ? send(id) : receive(id));
}

function transferMetrics(
  metrics: Metrics,
  clock: Clock,
  direction: SnapshotDirection,
  labelsOf: typeof to,
): (peer: MemberId) => (succeeded: boolean) => void {
  const prefix = `etcd_network_snapshot_${direction}`;
  const successes = metrics.counter(`${prefix}_success`, "Number of completed snapshot transfers.");
  const failures = metrics.counter(`${prefix}_failures`, "Number of failed or abandoned snapshot transfers.");
  const inFlight = metrics.gauges(`${prefix}_inflights_total`, "Number of snapshot transfers in progress.");
  const durations = metrics.histograms(
    `${prefix}_total_duration_seconds`,
    "Duration of completed snapshot transfers.",
    exponentialBounds(0.1, 10),
  );
  return (peer) => {
    const labels = labelsOf(peer);
    const startedAt = clock.now();
    inFlight(labels).value++;
    return (succeeded) => {
      inFlight(labels).value--;
      (succeeded ? successes : failures).add(1, labels);
      if (succeeded) durations(labels).observe((clock.now() - startedAt) / 1000);
    };
  };
}
