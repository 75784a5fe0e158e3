import * as is from "../../shared/arguments/rules.ts";
import { type Placement, type PlacementKey, type PlacementNode, validPlacement } from "./placement.ts";

const replicaCount = is.integer(1);

/**
 * Chooses distinct nodes for a key's replicas, using every zone before repeating one. A node without a zone counts as
 * its own zone. The first node is the one that `locate` returns. With `jump` or with zones, the node that owns
 * the key after the first is removed may not be among them.
 * @returns fewer than `count` nodes only if the placement has fewer
 */
export function replicas(placement: Placement, key: PlacementKey, count: number): PlacementNode[] {
  validPlacement(placement, "replicas", "placement");
  count = replicaCount(count, "replicas", "count");
  const chosen: PlacementNode[] = [];
  const spare: PlacementNode[] = [];
  const zones = new Set<string>();
  for (const node of placement.preference(key)) {
    if (chosen.length === count) return chosen;
    if (node.zone !== undefined && zones.has(node.zone)) {
      spare.push(node);
      continue;
    }
    if (node.zone !== undefined) zones.add(node.zone);
    chosen.push(node);
  }
  return [...chosen, ...spare].slice(0, count);
}
