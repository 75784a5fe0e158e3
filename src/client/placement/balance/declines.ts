/**
 * An instance that declines calls responds quickly and looks idle, so a policy that follows latency or load prefers it.
 * The requests may be at fault, so it is not ejected: it is limited to its weight's share of the calls.
 */
import type { PlacementNode } from "../placement.ts";
import { type Slot, totalWeight } from "./policy.ts";

/** The weight of one call in an instance's moving average of declined calls. */
const SMOOTHING = 0.05;
/** An instance is limited while that average exceeds the lowest one by more than this. */
const TOLERATED_EXCESS = 0.25;
const MAX_CREDIT = 2;

export class Declines<S extends Slot<PlacementNode>> {
  /** `credit` is the number of calls that the instance may take while it is limited. */
  readonly #states = new WeakMap<S, { rate: number; credit: number }>();

  record(slot: S, declined: boolean): void {
    const state = this.#states.get(slot);
    if (state !== undefined) state.rate += SMOOTHING * (Number(declined) - state.rate);
    else if (declined) this.#states.set(slot, { rate: SMOOTHING, credit: 0 });
  }

  /** Calls `choose` without the limited instances that have had their share. At least one instance remains. */
  choose(slots: readonly S[], choose: (slots: readonly S[]) => S): S {
    const total = totalWeight(slots);
    let lowest = 1;
    for (const slot of slots) {
      const state = this.#states.get(slot);
      lowest = Math.min(lowest, state?.rate ?? 0);
      if (state !== undefined) state.credit = Math.min(MAX_CREDIT, state.credit + slot.weight / total);
    }
    const chosen = choose(
      slots.filter((slot) => {
        const state = this.#states.get(slot);
        return state === undefined || state.credit >= 1 || state.rate <= lowest + TOLERATED_EXCESS;
      }),
    );
    const state = this.#states.get(chosen);
    if (state !== undefined) state.credit = Math.max(0, state.credit - 1);
    return chosen;
  }
}
