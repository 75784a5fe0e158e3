/** Builds the list of instances from the registry's keys at one revision, applying state overrides. */
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { decodeRecord, type Instance, type InstanceRecord } from "./instance.ts";
import { parseServiceKey } from "./keys.ts";

/**
 * A state that `Services.drain` or `Services.maintenance` imposes on an instance. Stored as JSON under its `order/`
 * key.
 */
export type StateOverride =
  /** Applies only to the registration with this fencing token, or this first one. Earlier releases store only `fence`. */
  | {
      readonly state: "draining";
      readonly reason: string;
      readonly fence: string;
      readonly firstFence?: string;
      readonly at?: number;
    }
  /** Applies until `Services.resume` is called. */
  | { readonly state: "maintenance"; readonly reason: string };

/** Decodes the instances in `kvs`, grouped by service and sorted by ID. Unrecognized keys and values are skipped. */
export function instancesByService(kvs: Iterable<KeyValue>): ReadonlyMap<string, readonly Instance[]> {
  const found: (readonly [Instance, KeyValue])[] = [];
  const overrides = new Map<string, StateOverride>();
  for (const kv of kvs) {
    const key = parseServiceKey(kv.key);
    if (key === null) continue;
    const { service, id, kind } = key;
    if (kind === "order") {
      const override = decodeOverride(textOf(kv.value));
      if (override !== null) overrides.set(JSON.stringify([service, id]), override);
      continue;
    }
    const record = decodeRecord(textOf(kv.value));
    if (record === null) continue;
    found.push([{ service, id, ...record, lease: kv.lease, fence: BigInt(kv.createRevision) }, kv]);
  }
  const byService = new Map<string, Instance[]>();
  for (const [instance, kv] of found.sort(([a], [b]) => byId(a, b))) {
    const { service, id } = instance;
    const override = overrides.get(JSON.stringify([service, id]));
    const instances = byService.get(service) ?? [];
    instances.push(override === undefined ? instance : { ...instance, ...effectiveState(instance, kv, override) });
    byService.set(service, instances);
  }
  return byService;
}

/**
 * Returns the instance's state after applying an override. The override is ignored if it drained an earlier
 * registration, or if the instance has put itself into maintenance.
 */
function effectiveState(
  instance: Instance,
  kv: KeyValue,
  override: StateOverride,
): Pick<InstanceRecord, "state" | "reason"> {
  const { state, reason } = override;
  const isStale =
    override.state === "draining" &&
    override.fence !== String(instance.fence) &&
    override.firstFence !== firstFenceOf(kv);
  return isStale || instance.state === "maintenance" ? instance : { state, reason };
}

/** Identifies the registration that has written an instance's key, across its sessions. */
export function firstFenceOf({ value, createRevision }: KeyValue): string {
  const text = textOf(value);
  const stored = decodeRecord(text) && (JSON.parse(text) as { readonly firstFence?: string });
  return stored?.firstFence ?? String(createRevision);
}

export function encodeOverride(override: StateOverride): string {
  return JSON.stringify(override);
}

/** Returns null if the text is not a valid override. */
export function decodeOverride(text: string): StateOverride | null {
  try {
    const override = JSON.parse(text) as StateOverride;
    const isValid =
      override.state === "maintenance" || (override.state === "draining" && typeof override.fence === "string");
    return isValid && typeof override.reason === "string" ? override : null;
  } catch {
    return null;
  }
}

export function byId(a: Instance, b: Instance): number {
  return a.id < b.id ? -1 : a.id > b.id ? 1 : 0;
}
