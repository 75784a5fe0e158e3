/** Makes balancers with different seeds pick in different orders, so that clients with few calls spread over a pool. */
import { murmur3 } from "../murmur3.ts";
import type { PlacementNode } from "../placement.ts";
import { haveEqualWeights, type Policy } from "./policy.ts";

const MAX_SKIPPED_PICKS = 1_024;

/** A whole order, and not only a starting point, so that the clients of a failed instance move to different ones. */
export function shuffledSortKey(id: string, seed: number): string {
  return `${murmur3(id, seed)} ${id}`;
}

/** Starts a weighted rotation at a random point. In any order of the pool, it would begin with the largest weight. */
export function withRandomStart<T extends PlacementNode>(policy: Policy<T>, seed: number): Policy<T> {
  let toSkip = murmur3("", seed) % MAX_SKIPPED_PICKS;
  return {
    ...policy,
    choose(available, request) {
      if (toSkip > 0 && !haveEqualWeights(available)) {
        for (; toSkip > 0; toSkip--) policy.choose(available, { now: request.now });
      }
      return policy.choose(available, request);
    },
  };
}
