/** The dependencies and limits that all services share. */
import type { Clock, Random } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import type { CallOptions, ProposeOptions, Replica } from "../replica/interface.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import type { Access } from "./access/access.ts";
import type { Audit } from "./access/audit.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { Startup } from "./startup.ts";

export interface ServiceLimits {
  /** Maximum size of a request (etcd's `--max-request-bytes`). */
  readonly maxRequestBytes: number;
  /** Maximum number of operations in a transaction (etcd's `--max-txn-ops`). */
  readonly maxTxnOps: number;
  /** Quota for live data, or 0 for no limit (etcd's `--quota-backend-bytes`). */
  readonly quotaBytes: number;
  /** A lease that is requested with a shorter TTL is granted this TTL instead. */
  readonly minLeaseTtlSeconds: number;
  /** Interval between progress notifications to idle watchers that request them. */
  readonly progressIntervalMs: number;
  readonly maxWatchersPerStream: number;
}

export interface ServiceContext {
  readonly replica: Replica;
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: ServiceLimits;
  /** Absent when a server is started on a bare replica, which answers at once. */
  readonly startup?: Startup | undefined;
  /** Identifies callers and checks their permissions. */
  readonly access: Access;
  /** The audit log. Absent without `--audit-log`. */
  readonly audit?: Audit | undefined;
  /**
   * Aborted when the member stops accepting calls. This ends the calls that wait for other clients, such as lock
   * requests.
   */
  readonly stopping: AbortSignal;
}

/** The result of a command that succeeded. */
export type CommandSuccess = Exclude<CommandResult, { type: "error" }>;

/** Proposes a command and resolves with its result once it is applied. Rejects if it fails. */
export function execute(replica: Replica, command: Uint8Array, options?: ProposeOptions): Promise<CommandSuccess> {
  return new Promise((resolve, reject) => {
    replica.propose(command, (result) => (result.type === "error" ? reject(result.error) : resolve(result)), options);
  });
}

/** Resolves when this member has applied everything that was committed at the time of the call. */
export function linearize(replica: Replica): Promise<void> {
  return new Promise((resolve, reject) => {
    replica.linearize((error: QuorateError | null) => {
      if (error === null) resolve();
      else reject(error);
    });
  });
}

/**
 * Resolves when the snapshot that this member is loading has replaced its keyspace. Call it in a loop while
 * `keyspace.hasData` is false, and read without another `await`, because a further installation may follow.
 */
export function installed(replica: Pick<Replica, "afterInstall">, options?: CallOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    replica.afterInstall((error) => (error === null ? resolve() : reject(error)), options);
  });
}

/** For calls that wait without a time limit, such as lock requests. */
export const NO_TIMEOUT: CallOptions = { timeoutMs: Number.POSITIVE_INFINITY };
