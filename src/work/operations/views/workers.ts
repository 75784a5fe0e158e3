/** Reads which workers run, and whether they can take work. */

import { QuorateError } from "../../../errors.ts";
import type { Availability } from "../../handlers/outages/registered-outages.ts";
import { allWorkers, type WorkerInfo, type WorkerOutage } from "../../handlers/worker-registry.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";

/** Whether a task type or queue has workers, and whether it needs one. */
export interface WorkerStatus {
  readonly paused: boolean;
  readonly workers: number;
  /** Work is waiting, and no worker is running. False while paused, because a worker would not take the work. */
  readonly lacksWorker: boolean;
  /** Set if some of the `workers` are unavailable. */
  readonly outage?: { readonly workers: number; readonly longest: WorkerOutage };
}

export function workerStatus(
  waiting: number,
  paused: boolean,
  { available, outages }: Availability,
  operator: Operator,
): WorkerStatus {
  const workers = available + outages.length;
  const longest = outages[0] && { ...outages[0], message: tasksToShow(operator).showText(outages[0].message) };
  return {
    paused,
    workers,
    lacksWorker: waiting > 0 && workers === 0 && !paused,
    ...(longest && { outage: { workers: outages.length, longest } }),
  };
}

/** Returns the workers and consumers of the kinds that the role may read. */
export async function readWorkers(operator: Operator): Promise<WorkerInfo[]> {
  const { q, call } = operator;
  const showText = (stored: string): string => tasksToShow(operator).showText(stored);
  const { task, queue } = await readableKinds((kind) => allWorkers(q.store, showText, { ...call, kind }));
  return [...(task ?? []), ...(queue ?? [])];
}

/** Loads tasks and queues. The result is null for a kind that the user may not read, unless both are denied. */
async function readableKinds<T>(
  load: (kind: "task" | "queue") => Promise<T>,
): Promise<Record<"task" | "queue", T | null>> {
  let denied = 0;
  const [task = null, queue = null] = await Promise.all(
    (["task", "queue"] as const).map((kind) =>
      load(kind).catch((error: unknown) => {
        if (error instanceof QuorateError && error.code === "PERMISSION_DENIED" && ++denied < 2) return null;
        throw error;
      }),
    ),
  );
  return { task, queue };
}
