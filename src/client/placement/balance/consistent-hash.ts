import { locateBounded } from "../bounded-load.ts";
import type { Placement, PlacementNode } from "../placement.ts";
import { ring } from "../ring.ts";
import { leastLoaded } from "./least-loaded.ts";
import type { Policy, Slot } from "./policy.ts";

/**
 * The same key goes to the same instance, so that what it keeps in memory is of use; unless that has a quarter more calls
 * under way than its fair share. Calls without a key go to the least loaded.
 */
export function consistentHash<T extends PlacementNode>(): Policy<T> {
  const keyless = leastLoaded<T>();
  let cachedRing: Placement = ring([]);
  let signature = "";

  /** The ring of all that are open: with weights as described, so that warming up moves no keys back and forth. */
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
