/** All rows of the comparison, in the order in which they run. */
import { coordinationWorkloads } from "./coordination.ts";
import { counterWorkloads } from "./counters.ts";
import { failoverWorkloads } from "./failover.ts";
import { idleWorkloads } from "./idle.ts";
import { keyValueWorkloads } from "./key-value.ts";
import { memoryWorkloads } from "./memory.ts";
import { queueWorkloads } from "./queues.ts";
import { onFreshClusters, type Workload } from "./workload.ts";

const workloads: readonly Workload[] = [
  ...failoverWorkloads,
  ...keyValueWorkloads,
  ...coordinationWorkloads,
  ...counterWorkloads,
  ...queueWorkloads,
  ...memoryWorkloads,
  ...idleWorkloads,
];

export function listWorkloads(isFresh: boolean): readonly Workload[] {
  return isFresh ? workloads.flatMap(onFreshClusters) : workloads;
}
