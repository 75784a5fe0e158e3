/** Reads what the metrics report about a type. It examines no task that is finished or not due. */
import type { CallOptions } from "../../../connection/store.ts";
import { rangeRequest } from "../../../kv/requests.ts";
import type { Backlog } from "../../../telemetry/queue-depth.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { countStages } from "./counts.ts";

export async function readBacklog(typeContext: TaskTypeContext, options: CallOptions): Promise<Backlog> {
  const [{ counts, unexamined, oldestReadyMs }, paused] = await Promise.all([
    countStages(typeContext, { ...options, maxExamined: 0, skipsFinished: true }),
    typeContext.store.range(rangeRequest(typeContext.layout.paused, { countOnly: true }), options),
  ]);
  const { ready, running, blockedByKey, blockedByDependencies } = counts;
  const length = { blocked: blockedByKey + blockedByDependencies, waiting: ready + unexamined, running };
  return { length, ready, oldestReadyMs: oldestReadyMs ?? 0, isPaused: paused.count > 0 };
}
