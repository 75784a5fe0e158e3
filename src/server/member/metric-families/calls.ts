/** Metrics of client calls. Each method has a meter with plain counters, so that a request needs no label lookup. */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import {
  bySuccess,
  type Cell,
  exponentialBounds,
  type Histogram,
  LATENCY_BOUNDS,
  type Labels,
  type Metrics,
} from "../../../shared/metrics/metrics.ts";
import type { Call, Method } from "../grpc-listener.ts";

export interface CallMeter {
  /** Returns the start time, to be passed to `handled`. */
  started(call: Call): number;
  received(message: Uint8Array): void;
  sent(message: { readonly length: number }): void;
  handled(status: GrpcStatus, startedAt: number): void;
}

/** Creates the meter of a method. Call it once per method. */
export type MeterFactory = (path: string, kind: Method["kind"]) => CallMeter;

/** gRPC status codes as their Go names, which is how etcd labels them. */
const CODE_NAMES: readonly string[] = [
  "OK",
  "Canceled",
  "Unknown",
  "InvalidArgument",
  "DeadlineExceeded",
  "NotFound",
  "AlreadyExists",
  "PermissionDenied",
  "ResourceExhausted",
  "FailedPrecondition",
  "Aborted",
  "OutOfRange",
  "Unimplemented",
  "Internal",
  "Unavailable",
  "DataLoss",
  "Unauthenticated",
];

const KIND_NAMES: Readonly<Record<Method["kind"], string>> = {
  unary: "unary",
  serverStream: "server_stream",
  bidi: "bidi_stream",
};

const HANDLING_BOUNDS: readonly number[] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** Limits the number of `client_api_version` series, because clients choose the label's value. */
const MAX_CLIENT_VERSIONS = 32;

/** @param extensive whether to keep a latency histogram for every method */
export function addCallMetrics(metrics: Metrics, clock: Clock, extensive: boolean): MeterFactory {
  const methods: MethodCounts[] = [];
  const perMethod = (name: string, help: string, field: "started" | "received" | "sent"): void =>
    metrics.collected("counter", name, help, () => methods.map((counts) => [counts.labels, counts[field]]));
  perMethod("grpc_server_started_total", "Number of gRPC calls started.", "started");
  perMethod("grpc_server_msg_received_total", "Number of gRPC messages received.", "received");
  perMethod("grpc_server_msg_sent_total", "Number of gRPC messages sent.", "sent");
  // Export series whose count is 0 too, because the dashboard subtracts these series, and rate() misses the first
  // increase of a new series.
  metrics.collected("counter", "grpc_server_handled_total", "Number of gRPC calls completed, with any status.", () =>
    methods.flatMap(({ labels, handled }) =>
      CODE_NAMES.map((name, status) => [{ grpc_code: name, ...labels }, handled[status] ?? 0] as const),
    ),
  );
  const bytesIn = metrics.counter("etcd_network_client_grpc_received_bytes_total", "Bytes of requests.").cell({});
  const bytesOut = metrics.counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of responses.").cell({});
  const handling = extensive
    ? metrics.histograms("grpc_server_handling_seconds", "Duration of gRPC calls.", HANDLING_BOUNDS)
    : null;
  const durationOf = addDurations(metrics);
  const byVersion = metrics.counter("etcd_server_client_requests_total", "Number of calls by client version.");
  const unary = versionCells((version) => byVersion.cell({ client_api_version: version, type: "unary" }));
  const stream = versionCells((version) => byVersion.cell({ client_api_version: version, type: "stream" }));

  return (path, kind) => {
    const [, service = "", method = ""] = path.split("/");
    const labels = { grpc_method: method, grpc_service: service, grpc_type: KIND_NAMES[kind] };
    const counts: MethodCounts = { labels, started: 0, received: 0, sent: 0, handled: [] };
    methods.push(counts);
    const versionCell = kind === "unary" ? unary : stream;
    const latency = handling?.(labels);
    const duration = durationOf(service, method, kind);
    return {
      started(call) {
        counts.started++;
        versionCell(call.metadata("client-api-version") ?? "unknown").value++;
        return clock.now();
      },
      received(message) {
        counts.received++;
        bytesIn.value += message.length;
      },
      sent(message) {
        counts.sent++;
        bytesOut.value += message.length;
      },
      handled(status, startedAt) {
        counts.handled[status] = (counts.handled[status] ?? 0) + 1;
        const seconds = (clock.now() - startedAt) / 1000;
        latency?.observe(seconds);
        duration?.(status === GrpcStatus.ok).observe(seconds);
      },
    };
  };
}

interface MethodCounts {
  readonly labels: Labels;
  started: number;
  received: number;
  sent: number;
  /** The number of completed calls, indexed by gRPC status code. */
  readonly handled: number[];
}

/**
 * Registers the latency histograms that do not require extensive metrics, and returns a lookup function for them. The
 * lookup returns null for a method that has no histogram.
 */
function addDurations(
  metrics: Metrics,
): (service: string, method: string, kind: Method["kind"]) => ((succeeded: boolean) => Histogram) | null {
  const requests = metrics.histograms("etcd_server_request_duration_seconds", "Latency of requests.", LATENCY_BOUNDS);
  const maintenance: Record<string, Histogram> = {
    Hash: metrics.histogram("etcd_mvcc_hash_duration_seconds", "Duration of Hash calls.", exponentialBounds(0.01, 15)),
    HashKV: metrics.histogram(
      "etcd_mvcc_hash_rev_duration_seconds",
      "Duration of HashKV calls.",
      exponentialBounds(0.01, 15),
    ),
    Snapshot: metrics.histogram(
      "etcd_disk_backend_snapshot_duration_seconds",
      "Duration of Snapshot calls.",
      exponentialBounds(0.01, 17),
    ),
  };
  return (service, method, kind) => {
    const own = service === "etcdserverpb.Maintenance" ? maintenance[method] : undefined;
    if (own !== undefined) return () => own;
    if (kind !== "unary" || !/^etcdserverpb\.(KV|Lease|Auth)$/.test(service)) return null;
    return bySuccess(requests, { type: method.replace(/^Compact$/, "Compaction").replace(/^(User|Role)/, "Auth$1") });
  };
}

function versionCells(create: (version: string) => Cell): (version: string) => Cell {
  const cells = new Map<string, Cell>();
  const cellOf = (version: string): Cell => {
    let cell = cells.get(version);
    if (cell !== undefined) return cell;
    const isTracked = version === "unknown" || (cells.size < MAX_CLIENT_VERSIONS && /^[\d.]{1,12}$/.test(version));
    if (!isTracked) return cellOf("unknown");
    cell = create(version);
    cells.set(version, cell);
    return cell;
  };
  return cellOf;
}
