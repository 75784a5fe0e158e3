/**
 * Every call that a member answers, behind its gate: what a front door serves, and what the simulator's clients call.
 */
import type { Environment } from "../../environment.ts";
import { nullLogger } from "../../shared/node/logger.ts";
import type { Replica } from "../replica/interface.ts";
import { DEFAULT_MAX_TXN_OPS } from "../state-machine/check.ts";
import { Access } from "./access/access.ts";
import { Audit } from "./access/audit.ts";
import { AuditFile } from "./access/audit-file.ts";
import { CatchUp } from "./access/catch-up.ts";
import { ClusterView } from "./cluster-view.ts";
import type { Method } from "./grpc-listener.ts";
import { Interceptor } from "./interceptor.ts";
import type { MemberOptions } from "./member-options.ts";
import type { PeerReport } from "./query-peers.ts";
import { QuotaGuard } from "./quota.ts";
import { createServerMetrics, type ServerMetrics } from "./server-metrics.ts";
import type { ServiceContext, ServiceLimits } from "./service-context.ts";
import { authMethods } from "./services/auth.ts";
import { backupMethods } from "./services/backup.ts";
import { clusterMethods } from "./services/cluster.ts";
import { methodsNotYet } from "./services/downgrade.ts";
import { electionMethods } from "./services/election.ts";
import { healthMethods } from "./services/health.ts";
import { kvMethods } from "./services/kv.ts";
import { leaseMethods } from "./services/lease.ts";
import { lockMethods } from "./services/lock.ts";
import { maintenanceMethods } from "./services/maintenance.ts";
import type { SnapshotOptions } from "./services/snapshot.ts";
import { watchMethods } from "./services/watch.ts";
import type { WatchPacer } from "./services/watch-pacer.ts";
import { logSlowRequests } from "./slow-requests.ts";

/** What the services of one member are told. */
export interface MethodOptions extends SnapshotOptions {
  /** The member's whole configuration. Absent when a server is started on a bare replica. */
  readonly member?: MemberOptions;
  /** Bytes of one request, 1.5 MiB unless given; messages above it and 512 KiB more are not even read. */
  readonly maxRequestBytes?: number;
  /** Operations of one transaction; 128 unless given. */
  readonly maxTxnOps?: number;
  /** Bytes of live data; 2 GiB unless given, 0 for any. */
  readonly quotaBytes?: number;
  /** Bytes of the calls that wait for this member to catch up; 128 MiB unless given. */
  readonly maxPendingBytes?: number;
  /** As in `MemberTuning`. */
  readonly keyReserveBytes?: number;
  /** What the engine uses; 1000 unless given. */
  readonly electionTimeoutMs?: number;
  /** How often idle watchers that ask for it are told of progress; 10 minutes unless given, at least 100 ms. */
  readonly watchProgressIntervalMs?: number;
  /** Replaces the default pacer. The simulator's pacer also delays a few watchers, not only hundreds. */
  readonly watchPacer?: WatchPacer;
  /** Asks the other members which commands they support. Without it the backup service is not offered. */
  readonly surveyPeers?: () => Promise<readonly PeerReport[]>;
}

export interface MethodTable {
  readonly methods: readonly Method[];
  readonly view: ClusterView;
  readonly metrics: ServerMetrics;
  readonly limits: ServiceLimits;
  /** Ends open streams, and calls that wait for other clients, with `server stopped`. */
  refuse(): void;
  /** Releases the replica and flushes the audit log. */
  close(): Promise<void>;
}

const MIN_PROGRESS_INTERVAL_MS = 100;
const MAX_WATCHERS_PER_STREAM = 1_000_000;

export function createMethods(
  replica: Replica,
  { clock, random }: Pick<Environment, "clock" | "random">,
  options: MethodOptions = {},
): MethodTable {
  const electionTimeoutMs = options.electionTimeoutMs ?? 1_000;
  const limits: ServiceLimits = {
    maxRequestBytes: options.maxRequestBytes ?? 1.5 * 1024 * 1024,
    maxTxnOps: options.maxTxnOps ?? DEFAULT_MAX_TXN_OPS,
    quotaBytes: options.quotaBytes ?? 2 * 1024 ** 3,
    minLeaseTtlSeconds: Math.ceil((1.5 * electionTimeoutMs) / 1_000),
    progressIntervalMs: Math.max(MIN_PROGRESS_INTERVAL_MS, options.watchProgressIntervalMs ?? 600_000),
    maxWatchersPerStream: MAX_WATCHERS_PER_STREAM,
  };
  const access = new Access(replica, clock, options.member);
  const { auditLog, warningUnaryRequestDurationMs: slowMs = 0, logger = nullLogger } = options.member ?? {};
  const audit = auditLog ? new Audit(new AuditFile(auditLog, clock, logger), access) : undefined;
  const view = new ClusterView(replica);
  const stopping = new AbortController();
  const context: ServiceContext = { replica, view, clock, random, limits, access, audit, stopping: stopping.signal };
  const metrics = createServerMetrics(context, () => interceptor.openStreams, options.member?.metrics);
  const interceptor: Interceptor = new Interceptor({
    view,
    access,
    catchUp: new CatchUp(replica, options.maxPendingBytes),
    audit,
    clock,
    electionTimeoutMs,
    meter: metrics.meter,
  });
  const quota = new QuotaGuard(replica, limits.quotaBytes, options.keyReserveBytes);
  const methods = [
    ...kvMethods(context, quota),
    ...watchMethods(context, options.watchPacer),
    ...leaseMethods(context, quota),
    ...clusterMethods(context),
    ...authMethods(context),
    ...lockMethods(context, quota),
    ...electionMethods(context, quota),
    ...maintenanceMethods(context, options),
    ...(options.surveyPeers === undefined ? [] : backupMethods(context, options.surveyPeers)),
    ...healthMethods(context),
    ...methodsNotYet(),
  ];
  return {
    methods: methods.map((method) => logSlowRequests(interceptor.intercept(method), slowMs, clock, logger)),
    view,
    metrics,
    limits,
    refuse: () => {
      interceptor.close();
      stopping.abort();
    },
    close: async () => {
      view.close();
      await audit?.close();
    },
  };
}
