/**
 * Reports this process's partitions and calls, and the partitions that have no owner or are failing. Those are read from
 * the store, so no owner needs to run.
 */
import type { CallOptions } from "../connection/store.ts";
import { messageOf } from "../context/error-message.ts";
import { MAX_NAMES, type Sample } from "./instruments.ts";
import { type Client, COLLECTION } from "./queue-depth.ts";

interface Survey {
  readonly sets: readonly {
    readonly name: string;
    readonly unowned: number;
    readonly failures: { readonly size: number };
  }[];
  readonly isTruncated: boolean;
}

/** What one client does for one set of partitions. */
export interface PartitionLoad {
  readonly name: string;
  readonly owned: number;
  /** The calls of `run()` that wait for their key. */
  readonly waiting: number;
  /** The age of the oldest running callback, or 0. */
  readonly oldestMs: number;
}

interface Source {
  readonly read: (options: CallOptions, used: Iterable<string>) => Promise<Survey>;
  readonly loadsOf: (names: readonly string[]) => readonly PartitionLoad[];
}

const sources = new WeakMap<Client, Source & { readonly used: Set<string> }>();

export function rememberPartitions(client: Client, source: Source): void {
  if (!sources.has(client)) sources.set(client, { ...source, used: new Set() });
}

/** A role with access to only its own names cannot list them. */
export function rememberPartitionsName(client: Client, name: string): void {
  const used = sources.get(client)?.used;
  // One more than is reported, for the warning.
  if (used !== undefined && used.size <= MAX_NAMES) used.add(name);
}

/** Makes no request, so it also reports during an outage. */
export function readPartitionLoads(clients: readonly Client[]): Sample[] {
  const loads = clients.flatMap((client) => {
    const source = sources.get(client);
    return source?.loadsOf([...source.used].slice(0, MAX_NAMES)) ?? [];
  });
  return [...Map.groupBy(loads, ({ name }) => name)].flatMap(([name, ofClients]): Sample[] => {
    const attributes = { "quorate.partitions.name": name };
    const sumOf = (field: "owned" | "waiting"): number => ofClients.reduce((sum, load) => sum + load[field], 0);
    return [
      ["quorate.partitions.owned", attributes, sumOf("owned")],
      ["quorate.partitions.run.waiting", attributes, sumOf("waiting")],
      ["quorate.partitions.run.oldest.age", attributes, Math.max(...ofClients.map(({ oldestMs }) => oldestMs)) / 1_000],
    ];
  });
}

export async function readPartitions(clients: readonly Client[], warn: (message: string) => void): Promise<Sample[]> {
  const highest = new Map<string, { readonly failing: number; readonly unowned: number }>();
  let unreadable = 0;
  const omit = (reason: string): void => {
    unreadable = 1;
    warn(`metrics omit partitions: ${reason}`);
  };
  const reads = clients.map(async (client) => {
    const source = sources.get(client);
    if (source === undefined) return;
    try {
      const { sets, isTruncated } = await source.read(COLLECTION, source.used);
      for (const { name, unowned, failures } of sets) {
        const other = highest.get(name) ?? { failing: 0, unowned: 0 };
        highest.set(name, {
          failing: Math.max(failures.size, other.failing),
          unowned: Math.max(unowned, other.unowned),
        });
      }
      if (isTruncated)
        omit(`"partitions/" has over ${MAX_NAMES} names, or too many other keys; delete those that are unused`);
    } catch (error) {
      omit(messageOf(error));
    }
  });
  await Promise.all(reads);
  const samples = [...highest].flatMap(([name, { failing, unowned }]): Sample[] => [
    ["quorate.partitions.failing", { "quorate.partitions.name": name }, failing],
    ["quorate.partitions.unowned", { "quorate.partitions.name": name }, unowned],
  ]);
  return [...samples, ["quorate.partitions.unreadable", {}, unreadable]];
}
