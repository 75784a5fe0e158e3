import { locateBounded } from "../bounded-load.ts";
import { murmur3 } from "../murmur3.ts";
import { type Placement, type PlacementKey, type PlacementNode, weightOf } from "../placement.ts";
import { rendezvous } from "../rendezvous.ts";
import { fitsRing, ring } from "../ring.ts";
import { leastLoaded } from "./least-loaded.ts";
import type { Policy, Slot } from "./policy.ts";

/** An owner with fewer calls in flight is never overloaded. Under light load, its fair share is a single call. */
const LIGHT_LOAD = 8;
/** Differs from the ring's seed, so that the keys admitted during slow start are independent of their position. */
const SLOW_START_SEED = 1;

/**
 * Sends calls with the same key to the same instance, so that its cache is effective, unless that instance is busy and
 * would have more than 1.25 times its fair share of the calls in flight. Calls without a key go to the least loaded.
 */
export function consistentHash<T extends PlacementNode>(isProportional: boolean): Policy<T> {
  const keyless = leastLoaded<T>(isProportional);
  /** The configured weights of the instances in `placement`. */
  const weights = new Map<string, number>();
  let placement: Placement | null = null;

  /** Unavailable instances stay in the placement: skipping them gives the same owners as rebuilding it without them. */
  function placementOf(available: readonly Slot<T>[]): Placement {
    for (const { instance } of available) {
      if (weights.get(instance.id) === weightOf(instance)) continue;
      weights.set(instance.id, weightOf(instance));
      placement = null;
    }
    if (placement === null) {
      const nodes = [...weights].map(([id, weight]) => ({ id, weight }));
      placement = fitsRing(nodes) ? ring(nodes) : rendezvous(nodes);
    }
    return placement;
  }

  function locate(available: readonly Slot<T>[], key: PlacementKey): Slot<T> | undefined {
    const nodes = placementOf(available);
    // An instance in slow start accepts a growing subset of its keys, so each key moves once.
    const part = murmur3(key, SLOW_START_SEED) / 2 ** 32;
    const accepting = available.filter((slot) => part < slot.weight / weightOf(slot.instance));
    const slots = new Map((accepting.length > 0 ? accepting : available).map((slot) => [slot.instance.id, slot]));
    for (const { id } of nodes.preference(key)) {
      const owner = slots.get(id);
      if (owner === undefined) continue;
      if (owner.calls < LIGHT_LOAD) return owner;
      break;
    }
    const node = locateBounded(nodes, key, ({ id }) => slots.get(id)?.calls ?? 0, {
      isExcluded: ({ id }) => !slots.has(id),
    });
    return node === null ? undefined : slots.get(node.id);
  }

  return {
    usesKeys: true,
    choose(available, request) {
      return (
        (request.key === undefined ? undefined : locate(available, request.key)) ?? keyless.choose(available, request)
      );
    },
    onRemoved(slot) {
      if (weights.delete(slot.instance.id)) placement = null;
      keyless.onRemoved?.(slot);
    },
  };
}
