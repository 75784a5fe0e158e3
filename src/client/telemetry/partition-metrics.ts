/** Reports partitions without an owner. They are read from the store, so no owner needs to run. */
import type { CallOptions } from "../connection/store.ts";
import { messageOf } from "../context/error-message.ts";
import { MAX_NAMES, type Sample } from "./instruments.ts";
import { type Client, COLLECTION } from "./queue-depth.ts";

interface Survey {
  readonly sets: readonly { readonly name: string; readonly unowned: number }[];
  readonly isTruncated: boolean;
}

type Source = (options: CallOptions, used: Iterable<string>) => Promise<Survey>;

const sources = new WeakMap<Client, { readonly read: Source; readonly used: Set<string> }>();

export function rememberPartitions(client: Client, read: Source): void {
  if (!sources.has(client)) sources.set(client, { read, used: new Set() });
}

/** A role with access to only its own names cannot list them. */
export function rememberPartitionsName(client: Client, name: string): void {
  const used = sources.get(client)?.used;
  // One more than is reported, for the warning.
  if (used !== undefined && used.size <= MAX_NAMES) used.add(name);
}

export async function readPartitions(clients: readonly Client[], warn: (message: string) => void): Promise<Sample[]> {
  const highest = new Map<string, number>();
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
      for (const { name, unowned } of sets) highest.set(name, Math.max(unowned, highest.get(name) ?? 0));
      if (isTruncated)
        omit(`"partitions/" has over ${MAX_NAMES} names, or too many other keys; delete those that are unused`);
    } catch (error) {
      omit(messageOf(error));
    }
  });
  await Promise.all(reads);
  const samples = [...highest].map(
    ([name, unowned]): Sample => ["quorate.partitions.unowned", { "quorate.partitions.name": name }, unowned],
  );
  return [...samples, ["quorate.partitions.unreadable", {}, unreadable]];
}
