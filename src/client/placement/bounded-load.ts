/**
 * Consistent hashing with bounded loads. A key goes to its owner unless that node is at capacity, and otherwise to the
 * next node in the key's preference order. No node gets more than `factor` times its fair share (rounded up), and most
 * keys stay on their owner.
 *
 * V. Mirrokni, M. Thorup, M. Zadimoghaddam, "Consistent hashing with bounded loads" (SODA 2018).
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Placement, type PlacementKey, type PlacementNode, validPlacement, weightOf } from "./placement.ts";

/** Options for `locateBounded`. */
export interface BoundedLoadOptions {
  /** A node's maximum load, as a multiple of its fair share. Must be above 1. Default 1.25. */
  readonly factor?: number;
  /** Returns true for nodes to skip. */
  readonly isExcluded?: (node: PlacementNode) => boolean;
}

const BOUNDED_LOAD: Spec<BoundedLoadOptions> = {
  factor: is.numeric("a number above 1", (factor) => factor > 1),
  isExcluded: is.callback,
};

const DEFAULT_FACTOR = 1.25;

/**
 * Chooses the node for one more unit of work on a key, using consistent hashing with bounded loads.
 * @param load each node's current load in those units, such as keys or calls in flight
 * @returns null only if there are no nodes or all are excluded
 */
export function locateBounded(
  placement: Placement,
  key: PlacementKey,
  load: (node: PlacementNode) => number,
  options: BoundedLoadOptions = {},
): PlacementNode | null {
  validPlacement(placement, "locateBounded", "placement");
  is.callback(load, "locateBounded", "load");
  options = checkOptions("locateBounded", options, BOUNDED_LOAD);
  const { factor = DEFAULT_FACTOR, isExcluded = () => false } = options;
  let weights = 0;
  let loads = 1;
  for (const node of placement.nodes) {
    if (isExcluded(node)) continue;
    weights += weightOf(node);
    loads += load(node);
  }
  for (const node of placement.preference(key)) {
    if (isExcluded(node)) continue;
    // The capacities add up to at least `factor` times the total load, so some node always has spare capacity.
    if (load(node) + 1 <= Math.ceil((factor * loads * weightOf(node)) / weights)) return node;
  }
  return null;
}
