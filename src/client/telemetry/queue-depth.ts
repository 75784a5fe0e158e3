/** Remembers the queues and task types that each client has used, and counts their messages during a collection. */
import { inBackground } from "../../shared/arguments/background.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { messageOf } from "../context/error-message.ts";
import { type Destination, destinationAttributes } from "./attributes.ts";
import { MAX_NAMES, type Sample } from "./instruments.ts";

/** The client that a queue is accessed through: a store or a broker connection. */
export type Client = Store | { readonly isClosing: boolean };

export interface Backlog {
  /** Counts by state. */
  readonly length: object;
  readonly ready: number;
  readonly runnable: { readonly count: number; readonly oldestMs: number | null; readonly isExact: boolean };
  /** The tasks that a worker would run or move, if the type has no worker. */
  readonly unserved: number;
  readonly oldestReadyMs: number;
  readonly oldestRunningMs: number;
  readonly isPaused: boolean;
}

/** A queue, which counts its messages by state, or a task type. */
export type Countable =
  { length(options: CallOptions): Promise<object> } | { backlog(options: CallOptions): Promise<Backlog> };

type ByName = Map<string, { readonly destination: Destination; readonly source: Countable }>;

/** Limits the time to read a queue's length, so that an outage does not delay the application's other metrics. */
export const COLLECTION: CallOptions = inBackground({ timeoutMs: 5_000 });

/** Task types have their own limit, so that many short-lived queues cannot displace them. */
const used = new WeakMap<Client, Record<"tasks" | "queues", ByName>>();

export function rememberQueue(client: Client, destination: Destination, source: Countable): void {
  const ofClient = used.get(client) ?? { tasks: new Map(), queues: new Map() };
  used.set(client, ofClient);
  const byName = destination.kind === "task" ? ofClient.tasks : ofClient.queues;
  // One more than is reported, for the warning.
  if (byName.size <= MAX_NAMES) byName.set(`${destination.system} ${destination.name}`, { destination, source });
}

/** Reads each queue once, even if several clients have used it. Omits those that cannot be read. */
export async function readDepths(clients: readonly Client[], warn: (message: string) => void): Promise<Sample[]> {
  const queues = (["tasks", "queues"] as const).flatMap((kind) => {
    const all: ByName = new Map();
    for (const client of clients) {
      for (const [key, queue] of used.get(client)?.[kind] ?? []) if (!all.has(key)) all.set(key, queue);
    }
    const omitted = [...all.values()][MAX_NAMES]?.destination;
    if (omitted !== undefined)
      warn(`metrics cover ${MAX_NAMES} names, and omit ${omitted.kind} ${omitted.name} and later ones; use length()`);
    return [...all.values()].slice(0, MAX_NAMES);
  });
  let unreadable = 0;
  const reads = queues.map(({ destination, source }) =>
    read(destination, source).catch((error: unknown) => {
      if (unreadable++ === 0)
        warn(`metrics omit ${destination.kind} ${destination.name} until it can be read: ${messageOf(error)}`);
      return [];
    }),
  );
  const samples = (await Promise.all(reads)).flat();
  return [...samples, ["quorate.queue.unreadable", {}, unreadable]];
}

async function read(destination: Destination, source: Countable): Promise<Sample[]> {
  const depths = (length: object): Sample[] =>
    Object.entries<number>({ ...length }).map(([state, count]) => [
      "quorate.queue.depth",
      { ...destinationAttributes(destination), "quorate.queue.state": state },
      count,
    ]);
  if ("length" in source) return depths(await source.length(COLLECTION));
  const { length, ready, runnable, unserved, oldestReadyMs, oldestRunningMs, isPaused } =
    await source.backlog(COLLECTION);
  const type = { "quorate.task.type": destination.name };
  return [
    ...depths(length),
    ["quorate.task.ready", type, ready],
    ["quorate.task.oldest_ready.age", type, oldestReadyMs / 1_000],
    ["quorate.task.runnable", type, runnable.count],
    ["quorate.task.oldest_runnable.age", type, (runnable.oldestMs ?? 0) / 1_000],
    ["quorate.task.runnable.inexact", type, Number(!runnable.isExact)],
    ["quorate.task.oldest_running.age", type, oldestRunningMs / 1_000],
    ["quorate.task.unserved", type, unserved],
    ["quorate.task.paused", type, Number(isPaused)],
  ];
}
