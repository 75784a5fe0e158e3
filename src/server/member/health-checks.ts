/**
 * Is this member alive, and can it serve? The checks behind `/health`, `/livez` and `/readyz`, as etcd has them.
 */

import { isError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { RangeRequest } from "../../shared/wire/kv.ts";
import type { Replica } from "../replica/interface.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import type { ClusterView } from "./cluster-view.ts";

export type CheckObserver = (probe: "livez" | "readyz", name: string, passed: boolean) => void;

export interface HealthPorts {
  readonly replica: Replica;
  readonly view: ClusterView;
  readonly checked?: CheckObserver;
}

/** What is wrong; null: nothing. */
export type Complaint = string | null;

export interface Check {
  readonly name: string;
  readonly run: () => Promise<Complaint>;
}

/** `/health`: alarms, then a leader, then a read. `exclude` names alarms that do not count. */
export async function health(
  ports: HealthPorts,
  options: { serializable: boolean; exclude: ReadonlySet<string> },
): Promise<Complaint> {
  for (const { alarm } of ports.replica.keyspace.alarms.list()) {
    const name = alarmName(alarm);
    if (!options.exclude.has(name)) return `ALARM ${name}`;
  }
  if (!options.serializable && !ports.view.hasLeader) return "RAFT NO LEADER";
  const complaint = options.serializable ? serializableRead(ports) : await linearizableRead(ports);
  return complaint === null ? null : `RANGE ERROR:${complaint}`;
}

/** Whether the process should be left running. */
export function liveChecks(ports: HealthPorts): Check[] {
  return observed(ports, "livez", [serializableCheck(ports)]);
}

/** Whether clients should be sent here. */
export function readyChecks(ports: HealthPorts): Check[] {
  return observed(ports, "readyz", [
    {
      name: "data_corruption",
      run: () =>
        Promise.resolve(ports.replica.keyspace.alarms.has(AlarmType.corrupt) ? "alarm activated: CORRUPT" : null),
    },
    serializableCheck(ports),
    { name: "linearizable_read", run: () => linearizableRead(ports) },
    {
      name: "non_learner",
      run: () => Promise.resolve(ports.view.isLearner ? "not supported for learner" : null),
    },
  ]);
}

function serializableCheck(ports: HealthPorts): Check {
  return { name: "serializable_read", run: () => Promise.resolve(serializableRead(ports)) };
}

function observed({ checked }: HealthPorts, probe: "livez" | "readyz", checks: readonly Check[]): Check[] {
  return checks.map(({ name, run }) => ({
    name,
    run: async () => {
      const complaint = await run();
      checked?.(probe, name, complaint === null);
      return complaint;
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

function serializableRead({ replica }: HealthPorts): Complaint {
  try {
    replica.keyspace.range(ONE_KEY);
    return null;
  } catch (error) {
    return isError(error) ? error.message : String(error);
  }
}

/** A client's read waits for the next leader. A probe fails as soon as there is none. */
function linearizableRead({ replica, view }: HealthPorts): Promise<Complaint> {
  if (!view.hasLeader) return Promise.resolve(etcdErrors.noLeader().message);
  const { promise, resolve } = Promise.withResolvers<Complaint>();
  const unsubscribe = view.onChange(() => {
    if (!view.hasLeader) resolve(etcdErrors.leaderChanged().message);
  });
  replica.linearize((error) => resolve(error?.message ?? null));
  return promise.finally(unsubscribe);
}
