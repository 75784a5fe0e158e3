/**
 * What services are made of: the replica they speak for, and the limits they keep.
 */
import type { Clock, Random } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import type { ProposeOptions, Replica } from "../replica/interface.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import type { Access } from "./access/access.ts";
import type { Audit } from "./access/audit.ts";
import type { ClusterView } from "./cluster-view.ts";

export interface ServiceLimits {
  /** The largest request that is taken (etcd's `--max-request-bytes`). */
  readonly maxRequestBytes: number;
  /** Operations in one transaction (etcd's `--max-txn-ops`). */
  readonly maxTxnOps: number;
  /** Bytes of live data; 0: no limit (etcd's `--quota-backend-bytes`). */
  readonly quotaBytes: number;
  /** Leases shorter than this are granted this long, in seconds. */
  readonly minLeaseTtlSeconds: number;
  /** How often an idle watcher that asked for it is told how far it has come. */
  readonly progressIntervalMs: number;
  /** Watchers on one stream. */
  readonly maxWatchersPerStream: number;
}

export interface ServiceContext {
  readonly replica: Replica;
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: ServiceLimits;
  /** Who calls. */
  readonly access: Access;
  /** Absent without `--audit-log`. */
  readonly audit?: Audit | undefined;
  /** Aborted when the member takes no more calls. Those that wait for other clients, as for a lock, end then. */
  readonly stopping: AbortSignal;
}

/** What a command did. */
export type CommandSuccess = Exclude<CommandResult, { type: "error" }>;

/** Resolves when a command is carried out. */
export function execute(replica: Replica, command: Uint8Array, options?: ProposeOptions): Promise<CommandSuccess> {
  return new Promise((resolve, reject) => {
    replica.propose(command, (result) => (result.type === "error" ? reject(result.error) : resolve(result)), options);
  });
}

/** Resolves when this member has applied all that was committed when it was called. */
export function linearize(replica: Replica): Promise<void> {
  return new Promise((resolve, reject) => {
    replica.linearize((error: QuorateError | null) => {
      if (error === null) resolve();
      else reject(error);
    });
  });
}
