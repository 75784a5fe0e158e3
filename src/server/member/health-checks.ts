/** The liveness and readiness checks behind `/health`, `/livez` and `/readyz`, modelled on those of etcd. */

import { isError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { RangeRequest } from "../../shared/wire/kv.ts";
import type { Replica } from "../replica/interface.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import type { ClusterView } from "./cluster-view.ts";

export type CheckObserver = (probe: "livez" | "readyz", check: Check, passed: boolean) => void;

export interface HealthContext {
  readonly replica: Replica;
  readonly view: ClusterView;
  readonly checked?: CheckObserver;
  /** Resolves to the reason why the member cannot write to its data directory, or to null. */
  readonly diskProblem?: (() => Promise<FailureReason>) | undefined;
}

/** The reason why a check failed, or null if it passed. */
export type FailureReason = string | null;

export interface Check {
  readonly name: string;
  readonly run: () => Promise<FailureReason>;
  /** Set for a check that etcd lacks. A listing omits it while it passes, and then equals etcd's. */
  readonly isExtra?: true;
}

/** The time limit of the read check on a stalled member, which may be unable to apply what the read waits for. */
const STALLED_READ_TIMEOUT_MS = 500;

/**
 * Runs the `/health` check: alarms first, then the presence of a leader, then the disk, then a linearizable read. With
 * `serializable`, only checks alarms and reads locally. `exclude` lists the alarms to ignore.
 */
export async function checkHealth(
  context: HealthContext,
  options: { serializable: boolean; exclude: ReadonlySet<string> },
): Promise<FailureReason> {
  for (const { alarm } of context.replica.keyspace.alarms.list()) {
    const name = alarmName(alarm);
    if (!options.exclude.has(name)) return `ALARM ${name}`;
  }
  if (!options.serializable && !context.view.hasLeader) return "RAFT NO LEADER";
  const diskProblem = options.serializable ? null : await context.diskProblem?.();
  if (diskProblem) return `DISK ERROR:${diskProblem}`;
  const reason = options.serializable ? serializableRead(context) : await linearizableRead(context);
  return reason === null ? null : `RANGE ERROR:${reason}`;
}

/** Returns the `/livez` checks, which indicate whether the process should be left running. */
export function liveChecks(context: HealthContext): Check[] {
  return withObserver(context, "livez", [serializableCheck(context)]);
}

/** Returns the `/readyz` checks, which indicate whether clients should be routed to this member. */
export function readyChecks(context: HealthContext): Check[] {
  return withObserver(context, "readyz", [
    {
      name: "data_corruption",
      run: () =>
        Promise.resolve(context.replica.keyspace.alarms.has(AlarmType.corrupt) ? "alarm activated: CORRUPT" : null),
    },
    serializableCheck(context),
    { name: "linearizable_read", run: () => linearizableRead(context) },
    {
      name: "non_learner",
      run: () => Promise.resolve(context.view.isLearner ? "not supported for learner" : null),
    },
    { name: "disk", run: async () => (await context.diskProblem?.()) ?? null, isExtra: true },
  ]);
}

function serializableCheck(context: HealthContext): Check {
  return { name: "serializable_read", run: () => Promise.resolve(serializableRead(context)) };
}

function withObserver({ checked }: HealthContext, probe: "livez" | "readyz", checks: readonly Check[]): Check[] {
  return checks.map((check) => ({
    ...check,
    run: async () => {
      const reason = await check.run();
      checked?.(probe, check, reason === null);
      return reason;
    },
  }));
}

function alarmName(alarm: number): string {
  switch (alarm) {
    case AlarmType.noSpace:
      return "NOSPACE";
    case AlarmType.corrupt:
      return "CORRUPT";
    default:
      return "UNKNOWN";
  }
}

const ONE_KEY: RangeRequest = {
  key: "\0",
  rangeEnd: "\0",
  limit: 1,
  revision: 0,
  sortOrder: 0,
  sortTarget: 0,
  serializable: true,
  keysOnly: true,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

function serializableRead({ replica }: HealthContext): FailureReason {
  try {
    // Loading a snapshot can take longer than a liveness probe allows, and a restart would only load it again.
    if (replica.keyspace.hasData) replica.keyspace.range(ONE_KEY);
    return null;
  } catch (error) {
    return isError(error) ? error.message : String(error);
  }
}

/**
 * Probes the member with a linearizable read. Unlike a client's read, which waits for the next leader, it fails as soon
 * as there is no leader.
 */
function linearizableRead({ replica, view }: HealthContext): Promise<FailureReason> {
  if (!view.hasLeader) return Promise.resolve(etcdErrors.noLeader().message);
  const { promise, resolve } = Promise.withResolvers<FailureReason>();
  const unsubscribe = view.onChange(() => {
    if (!view.hasLeader) resolve(etcdErrors.leaderChanged().message);
  });
  const options = replica.status().engine.diskStalled ? { timeoutMs: STALLED_READ_TIMEOUT_MS } : {};
  replica.linearize((error) => resolve(error?.message ?? null), options);
  return promise.finally(unsubscribe);
}
