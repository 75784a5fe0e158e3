/** Creates a worker and its consumer from the options of both the type and the worker. */

import { refuseInReplay } from "../../../client/context/replay-guard.ts";
import { taskMetrics } from "../../../client/telemetry/task-metrics.ts";
import { Tickets } from "../../queue/claims/tickets.ts";
import type { ClaimOptions } from "../../queue/delivery/consumer-options.ts";
import type { Queue } from "../../queue/queue.ts";
import type { Job } from "../format/task/record.ts";
import { untracedStateCheck } from "../legacy/untraced-state.ts";
import { OverrideView } from "../limits/override-view.ts";
import { typeLimitOf } from "../limits/type-limit.ts";
import { UsageView } from "../limits/usage-view.ts";
import { DEFAULT_STEPS } from "../store/options/step-defaults.ts";
import { encodeSettings, workerSettings } from "../store/options/type-settings.ts";
import type { Handler } from "./attempt/attempt.ts";
import { checkFollowers } from "./services/followers.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";
import { type TaskBatching, TaskWorker, type TaskWorkerOptions } from "./task-worker.ts";

interface WorkedType
  extends Pick<TaskWorkerParts, "typeContext" | "typeOptions" | "hooks" | "storeInput" | "startSending"> {
  readonly queue: Queue<Job>;
}

export function startWorker<Out>(
  { typeContext, queue, typeOptions, hooks, storeInput, startSending }: WorkedType,
  work: Handler | TaskBatching,
  options: TaskWorkerOptions,
  isDefinition = false,
): TaskWorker<Out> {
  const { handler, settings: batch } = typeof work === "function" ? { handler: work, settings: null } : work;
  const { source, workers } = typeContext.state.handlers;
  refuseInReplay(`a worker of ${source}`);
  checkFollowers(typeContext, typeOptions.whenEnded);
  if (isDefinition && options.replace !== true) workers.rejectSecondDefinition(handler);
  const { sharedStarts = false, concurrency = 1, onShutdown } = options;
  const { attempts = 5, retry = {}, runMs = Number.POSITIVE_INFINITY } = typeOptions;
  const { heartbeatMs = Number.POSITIVE_INFINITY, startMs = null, perKey = {} } = typeOptions;
  const { schema, deadlineMs = Number.POSITIVE_INFINITY } = typeOptions;
  typeContext.store.databaseServer?.inbox?.define(typeContext.type, typeOptions.maxLength, perKey.maxLength);
  const own = workerSettings(
    { ...typeOptions, ...(onShutdown && { onShutdown }) },
    typeContext.codec.cipher.encryption,
  );
  const encodedSettings = encodeSettings(own);
  const tickets = perKey.fair === true ? new Tickets(typeContext.layout) : undefined;
  const sharedSlots = options.sharedLimit?.slotsFor(typeContext.type, concurrency, batch?.size);
  const eagerStarts: ClaimOptions["eagerStarts"] = options.eagerStart === true ? "all" : "awaited";
  const claiming = {
    concurrency: batch?.capacity ?? concurrency,
    batchCapacity: batch?.capacity,
    eagerStarts: batch === null ? eagerStarts : undefined,
    claimsInBulk: (sharedStarts || attempts === 1) && batch === null,
    // A transaction cannot write a key twice, so further offers would delay the registrations of a client's other workers.
    settings: { encoded: encodedSettings, offersRecord: typeContext.settings.role !== "worker" },
    tickets,
    sharedSlots,
    limit: typeLimitOf(typeContext, typeOptions.perType),
  };
  const consumer = queue.consumerFor(claiming, { prefetch: concurrency });
  typeContext.settings.role = "worker";
  const worker = new TaskWorker<Out>(
    {
      typeContext,
      typeOptions,
      hooks,
      consumer,
      settings: own,
      encodedSettings,
      tickets,
      sharedSlots,
      metrics: taskMetrics(typeContext.type),
      limits: { runMs, startMs, heartbeatMs },
      perKey,
      perType: typeOptions.perType,
      overrides: new OverrideView(typeContext, perKey),
      usage: new UsageView(),
      attempts,
      sharedStarts,
      onShutdown: options.onShutdown ?? typeOptions.onShutdown ?? "default",
      steps: { ...DEFAULT_STEPS, ...typeOptions.steps },
      startedAt: typeContext.store.clock.wallClock(),
      hasUntracedState: untracedStateCheck(typeContext),
      retry,
      deadlineMs,
      schema,
      storeInput,
      startSending,
    },
    work,
    options,
  );
  return workers.track(worker, { handler, consumer, replace: options.replace, isDefinition, registry: queue.registry });
}
