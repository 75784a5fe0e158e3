/**
 * Lists a worker's background services, and runs their two watches: of the type's control keys, and of its workers.
 * Every worker runs every service, which asks the `FleetView` how long to leave a duty to the others.
 */

import { taskFailed } from "../format/errors.ts";
import { ENDINGS } from "../format/task/ending-notice.ts";
import { startDailySweeping } from "../legacy/daily-sweeper.ts";
import { KeyLimiter } from "../limits/key-limiter.ts";
import { KeyedPromoter } from "../limits/keyed-promoter.ts";
import { PausedKeys } from "../limits/paused-keys.ts";
import { Reserve } from "../limits/reserve.ts";
import { admitsAtOnce } from "../store/options/options.ts";
import type { Service } from "../store/service.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { ControlWatch } from "./services/control-watch.ts";
import { startSweeping } from "./services/copy-sweeper.ts";
import { DependencyResolver } from "./services/dependency-resolver.ts";
import { Followers } from "./services/followers.ts";
import { GroupSweeper } from "./services/group-sweeper.ts";
import { GroupWaits } from "./services/group-waits.ts";
import { PeerCheck } from "./services/peer-check.ts";
import type { Resumer } from "./services/resumer.ts";
import { sendingWorker } from "./services/sending-worker.ts";
import { startTrimming } from "./services/trimmer.ts";
import { dropUnfollowed } from "./services/unfollowed-notices.ts";
import type { WorkerEvents } from "./shared/worker-events.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";
import type { TaskRunner } from "./task-runner.ts";

/** What the services need of their worker. */
export interface ServiceHost {
  readonly runner: TaskRunner;
  readonly resumer: Resumer;
  readonly events: WorkerEvents;
  readonly hasFreeHandler: () => boolean;
}

/**
 * Resolves when `signal` is aborted or the store is closed.
 * @throws QuorateError if a watch fails permanently
 */
export async function runServices(parts: TaskWorkerParts, host: ServiceHost, signal: AbortSignal): Promise<void> {
  const fleet = parts.consumer.fleetView();
  const watch = new ControlWatch(parts.typeContext);
  const services = servicesOf(parts, host, watch);
  fleet.onChange((_, seen) => {
    for (const service of services) service.onFleetChange?.(seen);
  });
  try {
    await Promise.all([watch.run(services, signal), fleet.watch(signal)]);
  } finally {
    await Promise.all(services.map(async (service) => service.close?.()));
  }
}

/** Each event reaches the services in this order. */
function servicesOf(parts: TaskWorkerParts, host: ServiceHost, watch: ControlWatch): readonly Service[] {
  const { typeContext, perKey, overrides, usage, consumer, tickets } = parts;
  const { whenEnded = {}, keepLatest } = parts.typeOptions;
  const fleet = consumer.fleetView();
  const limiter = new KeyLimiter(typeContext, overrides, usage, { fleet, hasFreeHandler: host.hasFreeHandler });
  if (tickets !== undefined) limiter.useTickets(tickets);
  const reserve = new Reserve(typeContext, { fleet, limiter, tickets, watch });
  consumer.useSampler(() => reserve.sample());
  if ((tickets ?? perKey.concurrency ?? perKey.rate) !== undefined) reserve.onUse();
  const groupSweeper = new GroupSweeper(typeContext, fleet, () => host.runner.running.keys());
  host.runner.stoppedGroups.onStartedIn = (group) => groupSweeper.interrupt(group);
  return [
    new DependencyResolver(typeContext, fleet, (id, reason) => reportFailedDependent(parts, host, id, reason)),
    startSweeping(typeContext, fleet),
    startDailySweeping(typeContext, fleet),
    host.resumer,
    new GroupWaits(typeContext, fleet),
    groupSweeper,
    host.runner.stoppedGroups,
    runnerNotices(typeContext, host.runner),
    overrides,
    limiter,
    new KeyedPromoter(typeContext),
    reserve,
    admitsAtOnce(perKey) && new PausedKeys(typeContext, overrides, fleet),
    keepLatest !== undefined && startTrimming(typeContext, keepLatest, fleet, consumer.unstarted().signal),
    ...ENDINGS.map((each) => whenEnded[each] !== undefined && new Followers(typeContext, each, whenEnded[each], fleet)),
    dropUnfollowed(typeContext, whenEnded),
    new PeerCheck(parts, fleet),
    encryptionMark(typeContext),
    sendingWorker(parts),
  ].filter((service) => service !== false);
}

function reportFailedDependent(parts: TaskWorkerParts, { events }: ServiceHost, id: string, stored: string): void {
  const { codec, type } = parts.typeContext;
  const reason = codec.cipher.showText(stored);
  parts.metrics.outcomes.failed += 1;
  events.emit("failed", { type, id, attempt: 0, reason, error: taskFailed(id, reason), willRetry: false });
}

/** Tells the running tasks of cancellations, messages, outcomes of children and rewinds. */
function runnerNotices({ keys }: TaskTypeContext, runner: TaskRunner): Service {
  const cancelled = new Set<string>();
  return {
    section: "notices",
    onEvent(signal, kv, exists): void {
      if (signal.type === "notice" && exists) runner.onNotice(signal.id, kv.key === keys.interruption(signal.id));
      if (signal.type !== "cancellation") return;
      if (exists) cancelled.add(signal.id);
      else cancelled.delete(signal.id);
      runner.onCancellation(signal.id, exists ? kv.value : null);
    },
    reset(): void {
      for (const id of cancelled) runner.onCancellation(id, null);
      cancelled.clear();
    },
  };
}

/** Stores the worker's stage of encryption, once the type's format has been checked. */
function encryptionMark({ settings, codec }: TaskTypeContext): Service {
  let isStored = false;
  return {
    section: "dependencies",
    onScanned(): void {
      if (!isStored) void settings.updateMark(codec.cipher.encryption);
      isStored = true;
    },
  };
}
