/** Reads from the worker registry which workers of a type are unavailable, to explain why its tasks wait. */

import type { ReadOptions, Store } from "../../../client/connection/store.ts";
import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import type { KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import type { Layout } from "../../storage/layout.ts";
import { decodeRegistration, type StoredOutage } from "../worker-registry.ts";

interface Source {
  readonly store: Store;
  readonly layout: Layout;
}

/** A type's workers, without the paused ones. */
export interface Availability {
  readonly available: number;
  /** One for each unavailable worker, the longest first. */
  readonly outages: readonly StoredOutage[];
}

export async function readAvailability({ store, layout }: Source, options: ReadOptions): Promise<Availability> {
  const reads = {
    consumers: getPrefixOp(layout.consumers, { keysOnly: true }),
    registrations: getPrefixOp(layout.registrations),
  };
  const { consumers, registrations } = await readNamed(store, reads, options);
  const available = new Set(consumers.kvs.map(({ key }) => key.slice(layout.consumers.length)));
  const outages: StoredOutage[] = [];
  for (const kv of registrations.kvs) {
    const { paused, unavailable } = decodeRegistration(kv);
    if (paused || unavailable === undefined) continue;
    available.delete(kv.key.slice(layout.registrations.length));
    outages.push(unavailable);
  }
  return { available: available.size, outages: outages.sort((a, b) => a.since - b.since) };
}

/** Reads one registration for `totalOutage`, as part of the caller's own request. */
export function sampleWorkerOp(layout: Layout): RequestOp {
  return getPrefixOp(layout.registrations, { limit: 1, maxCount: 0 });
}

/**
 * Returns the longest outage if no worker is available. It sends no request if the sampled worker is available.
 * @param found includes the result of `sampleWorkerOp`
 */
export async function totalOutage(
  source: Source,
  found: Iterable<KeyValue>,
  options: ReadOptions,
): Promise<StoredOutage | undefined> {
  const sample = decodeRegistration([...found].find(({ key }) => key.startsWith(source.layout.registrations)));
  if (!sample.paused && sample.unavailable === undefined) return undefined;
  const { available, outages } = await readAvailability(source, options);
  return available === 0 ? outages[0] : undefined;
}
