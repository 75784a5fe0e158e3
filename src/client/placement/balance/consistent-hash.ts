import { locateBounded } from "../bounded-load.ts";
import type { Placement, PlacementNode } from "../placement.ts";
import { ring } from "../ring.ts";
import { leastLoaded } from "./least-loaded.ts";
import type { Policy, Slot } from "./policy.ts";

/**
 * Sends calls with the same key to the same instance, so that its cache is effective, unless that instance would have
 * more than 1.25 times its fair share of the calls in flight. Calls without a key go to the least loaded instance.
 */
export function consistentHash<T extends PlacementNode>(): Policy<T> {
  const keyless = leastLoaded<T>();
  let cachedRing: Placement = ring([]);
  let signature = "";

  /**
   * Returns the ring of the available instances. It uses their configured weights, so that slow start does not move
   * keys.
   */
  function ringOf(available: readonly Slot<T>[]): Placement {
    const newSignature = JSON.stringify(available.map(({ instance: { id, weight } }) => [id, weight]));
    if (newSignature !== signature) {
      signature = newSignature;
      cachedRing = ring(
        available.map(({ instance: { id, weight } }) => (weight === undefined ? { id } : { id, weight })),
      );
    }
    return cachedRing;
  }

  return {
    choose(available, request) {
      if (request.key === undefined) return keyless.choose(available, request);
      const slots = new Map(available.map((slot) => [slot.instance.id, slot]));
      const node = locateBounded(ringOf(available), request.key, ({ id }) => slots.get(id)?.calls ?? 0);
      return (node === null ? undefined : slots.get(node.id)) ?? keyless.choose(available, request);
    },
    onRemoved(slot) {
      keyless.onRemoved?.(slot);
    },
  };
}
