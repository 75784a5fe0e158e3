/** The workloads of `queue-optimizations`. Each worker is a client with its own connection. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Quorate } from "../../src/index.ts";
import { median } from "../median.ts";
import { TEXT } from "../work/subject.ts";

interface Drain {
  readonly type: "drain";
  readonly workers: number;
  readonly concurrency: number;
  readonly prefetch?: number;
  /** Whether all messages are in one partition. */
  readonly isSkewed?: boolean;
}

/** Tasks on a simulated store in virtual time, where costs are counted. */
interface FleetLoad {
  readonly type: "fleet";
  readonly workers: number;
  readonly cost: "requests" | "reads" | "events";
  readonly perKey?: { readonly fair?: boolean; readonly concurrency?: number };
  /** Whether the tasks are submitted almost at once, instead of 20 a second. */
  readonly isBurst?: boolean;
}

export type Workload = Drain | FleetLoad | { readonly type: "latency"; readonly workers?: never };

export interface Run {
  readonly queue: string;
  /** The size of the backlog to drain. */
  readonly messages: number;
  readonly seconds: number;
}

const BATCH = 1_000;
/** A backlog is sized to drain in `seconds`. A slower side is stopped after this many times as long. */
const MAX_OVERRUN = 2;
const STALL_MS = 30_000;
/** Longer than a consumer needs to acknowledge a message and renew its offer, without which there is no handoff. */
const SEND_GAP_MS = 10;

export function describe(workload: Workload): string {
  if (workload.type === "latency") return "single sends, p50 µs";
  if (workload.type === "fleet") return `${workload.workers} simulated workers, ${workload.cost} per task`;
  const { workers, concurrency, prefetch, isSkewed } = workload;
  const details = [prefetch && `prefetch ${prefetch}`, isSkewed && "one partition"];
  return [`${workers} × ${concurrency} handlers`, ...details.filter(Boolean), "messages/s"].join(", ");
}

/** Returns the messages handled per second. */
export async function drain(sender: Quorate, workers: readonly Quorate[], workload: Drain, run: Run): Promise<number> {
  const { concurrency, prefetch, isSkewed } = workload;
  for (let sent = 0; sent < run.messages; sent += BATCH) {
    const values = Array.from({ length: Math.min(BATCH, run.messages - sent) }, () => TEXT);
    await sender.queue(run.queue).sendAll(values, isSkewed ? { affinity: "one" } : {});
  }
  const { promise: drained, resolve, reject } = Promise.withResolvers<void>();
  const startedAt = performance.now();
  const deadline = startedAt + MAX_OVERRUN * run.seconds * 1_000;
  let handled = 0;
  const handle = async (): Promise<void> => {
    if (++handled === run.messages || performance.now() > deadline) resolve();
  };
  const options = { concurrency, ...(prefetch !== undefined && { prefetch }) };
  const processors = workers.map((q) => q.queue(run.queue).process(handle, options));
  const stall = (): void => reject(new Error(`the workers stalled after ${handled} of ${run.messages} messages`));
  const timer = setTimeout(stall, deadline - startedAt + STALL_MS);
  await drained;
  const perSecond = (1_000 * handled) / (performance.now() - startedAt);
  clearTimeout(timer);
  await Promise.all(processors.map((processor) => processor.drain()));
  return perSecond;
}

/** Returns the median time from `send()` until the handler starts, in µs. */
export async function latency(sender: Quorate, worker: Quorate, run: Run): Promise<number> {
  let onStart = (_at: number): void => undefined;
  await using _processor = worker.queue(run.queue).process(async () => onStart(performance.now()));
  const times: number[] = [];
  for (const end = performance.now() + run.seconds * 1_000; performance.now() < end; await sleep(SEND_GAP_MS)) {
    const started = new Promise<number>((resolve) => (onStart = resolve));
    const sentAt = performance.now();
    await sender.queue(run.queue).send(TEXT);
    times.push(1_000 * ((await started) - sentAt));
  }
  return median(times);
}

/** Returns the cost of a task. */
export async function fleetCost({ workers, cost, perKey, isBurst }: FleetLoad, seed: number): Promise<number> {
  // The library must load after the patches are installed. The URL keeps test code out of the strict type check.
  const { Fleet } = await import(new URL("../../test/work/fleet.ts", import.meta.url).href);
  const fleet = new Fleet({ seed, typeOptions: { perKey } });
  fleet.addWorkers(workers);
  const submit = (n: number): Promise<unknown> => fleet.submit(perKey && { key: `k${n % 50}` }, isBurst ? 1 : 200);
  return (await fleet.costPerTask(isBurst ? 400 : 60, isBurst ? 100_000 : 20, submit))[cost];
}
