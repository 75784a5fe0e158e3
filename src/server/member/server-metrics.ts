/** Registers a member's metrics with etcd's names, labels and buckets, so that etcd's dashboards and alerts work. */
import type { Clock } from "../../environment.ts";
import { type Counter, Metrics } from "../../shared/metrics/metrics.ts";
import type { Replica } from "../replica/interface.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { CheckObserver } from "./health-checks.ts";
import { addCallMetrics, type MeterFactory } from "./metric-families/calls.ts";
import { addConsensusMetrics } from "./metric-families/consensus.ts";
import { addPeerMetrics } from "./metric-families/peers.ts";
import { addProcessMetrics } from "./metric-families/process.ts";
import { addStorageMetrics } from "./metric-families/storage.ts";

export interface ServerMetrics {
  readonly text: () => string;
  readonly meter: MeterFactory;
  readonly healthSucceeded: Counter;
  readonly healthFailed: Counter;
  readonly checked: CheckObserver;
}

export function createServerMetrics(
  { replica, view, clock }: { readonly replica: Replica; readonly view: ClusterView; readonly clock: Clock },
  openStreams: () => number,
  level: "basic" | "extensive" = "basic",
): ServerMetrics {
  const metrics = new Metrics();
  addConsensusMetrics(metrics, replica, view);
  addStorageMetrics(metrics, replica, openStreams);
  addPeerMetrics(metrics, replica, clock);
  addProcessMetrics(metrics);

  const healthSucceeded = metrics.counter("etcd_server_health_success", "Number of successful health checks.");
  const healthFailed = metrics.counter("etcd_server_health_failures", "Number of failed health checks.");
  healthSucceeded.add(0);
  healthFailed.add(0);
  const lastResult = metrics.gauges("etcd_server_healthcheck", "Whether a check passed when it last ran: 1 or 0.");
  const results = metrics.counter("etcd_server_healthchecks_total", "Number of /livez and /readyz checks.");
  const failedChecks = new Set<string>();
  return {
    text: () => metrics.text(),
    meter: addCallMetrics(metrics, clock, level === "extensive"),
    healthSucceeded,
    healthFailed,
    checked: (type, { name, isExtra }, passed) => {
      // A check that etcd lacks has no series until it first fails.
      if (!passed) failedChecks.add(name);
      if (isExtra && !failedChecks.has(name)) return;
      lastResult({ name, type }).value = Number(passed);
      results.add(1, { name, status: passed ? "success" : "error", type });
    },
  };
}
