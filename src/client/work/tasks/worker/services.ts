/** The background services of a worker. */
import { Tickets } from "../../queue/claims/tickets.ts";
import { Admitters } from "../limits/admitters.ts";
import { KeyLimiter } from "../limits/key-limiter.ts";
import { KeyedPromoter } from "../limits/keyed-promoter.ts";
import { PausedKeys } from "../limits/paused-keys.ts";
import { Reserve } from "../limits/reserve.ts";
import { taskFailed } from "../state/errors.ts";
import { admitsAtOnce } from "../store/options.ts";
import { ControlWatch } from "./control-watch.ts";
import { DependencyResolver } from "./dependency-resolver.ts";
import { watchRegistry } from "./registry-watch.ts";
import type { Resumer } from "./resumer.ts";
import type { TaskRunner } from "./task-runner.ts";
import { startTrimming } from "./trimmer.ts";
import type { WorkerEvents } from "./worker-events.ts";
import type { TaskWorkerParts } from "./worker-parts.ts";

/** What the services need of their worker. */
export interface ServiceHost {
  readonly runner: TaskRunner;
  readonly resumer: Resumer;
  readonly events: WorkerEvents;
  readonly hasFreeHandler: () => boolean;
}

export async function runServices(parts: TaskWorkerParts, host: ServiceHost, signal: AbortSignal): Promise<void> {
  const { typeContext, perKey, overrides, usage, consumer, keepLatest } = parts;
  const { runner, resumer, events, hasFreeHandler } = host;
  const dependencyFailed = (id: string, stored: string): void => {
    const reason = typeContext.codec.cipher.showText(stored);
    const error = taskFailed(id, reason);
    parts.metrics.outcomes.failed += 1;
    events.emit("failed", { type: typeContext.type, id, attempt: 0, reason, error, willRetry: false });
  };
  const resolver = new DependencyResolver(typeContext, (id) => consumer.rankFor(id), dependencyFailed);
  const admitters = new Admitters(typeContext.layout, consumer);
  const limiter = new KeyLimiter(typeContext, overrides, usage, {
    rankFor: (limitKey) => admitters.rankFor(limitKey),
    hasFreeHandler,
  });
  const tickets = perKey.fair === true ? new Tickets(typeContext.layout) : undefined;
  if (tickets !== undefined) {
    limiter.useTickets(tickets);
    consumer.useTickets(tickets);
  }
  const promoter = new KeyedPromoter(typeContext);
  const onCancellation = (id: string, request: string | null): void => runner.onCancellation(id, request);
  const paused = admitsAtOnce(perKey) ? new PausedKeys(typeContext, overrides, () => consumer.rankFor("paused")) : null;
  const onNotice = (id: string, isInterrupted: boolean): void => runner.onNotice(id, isInterrupted);
  const handlers = { resolver, limiter, overrides, promoter, resumer, onCancellation, onNotice };
  const watch = new ControlWatch(typeContext, { ...handlers, onLimitEvent: () => reserve.onUse() });
  const reserve: Reserve = new Reserve(typeContext, { admitters, limiter, tickets, watch });
  consumer.useSampler(() => reserve.sample());
  if ((tickets ?? perKey.concurrency ?? perKey.rate) !== undefined) reserve.onUse();
  try {
    if (keepLatest !== undefined)
      startTrimming(typeContext, keepLatest, () => consumer.rankFor("keepLatest"), consumer.unstarted().signal);
    await Promise.all([watch.run(signal), watchRegistry(parts, admitters, signal)]);
  } finally {
    reserve.close();
    resolver.close();
    limiter.close();
    overrides.close();
    paused?.close();
    promoter.close();
    resumer.close();
  }
}
