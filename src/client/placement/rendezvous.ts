/**
 * Rendezvous hashing: each node gets a pseudo-random score for the key, and the highest score wins. It is evenly
 * balanced for any weights and needs no lookup table. A lookup scores every node, so it suits tens of nodes.
 *
 * D. Thaler, C. Ravishankar, "A name-based mapping scheme for rendezvous" (1996). Weighting follows C. Schindelhauer,
 * G. Schomaker, "Weighted distributed hash tables" (SPAA 2005): with the score w / -ln(u), a node wins in proportion to
 * w.
 */

import { murmur3, murmur53 } from "./murmur3.ts";
import {
  checkNodes,
  type Placement,
  type PlacementKey,
  type PlacementNode,
  sortedById,
  weightOf,
} from "./placement.ts";

/**
 * Creates a rendezvous hashing placement. The order of the nodes does not matter.
 * @throws QuorateError `INVALID_ARGUMENT` for invalid nodes
 */
export function rendezvous(nodes: readonly PlacementNode[]): Placement {
  nodes = checkNodes(nodes, "rendezvous");
  return new Rendezvous(sortedById(nodes));
}

class Rendezvous implements Placement {
  readonly nodes: readonly PlacementNode[];
  readonly #seeds: Uint32Array;

  constructor(nodes: readonly PlacementNode[]) {
    this.nodes = nodes;
    this.#seeds = Uint32Array.from(nodes, ({ id }) => murmur3(id, 0));
  }

  locate(key: PlacementKey): PlacementNode | null {
    let best: PlacementNode | null = null;
    let highest = Number.NEGATIVE_INFINITY;
    this.nodes.forEach((node, n) => {
      const score = this.#score(key, n);
      if (score <= highest) return;
      highest = score;
      best = node;
    });
    return best;
  }

  *preference(key: PlacementKey): Iterable<PlacementNode> {
    const scored = this.nodes.map((node, n) => ({ node, score: this.#score(key, n) }));
    scored.sort((a, b) => b.score - a.score);
    for (const { node } of scored) yield node;
  }

  /**
   * Returns the score of node `n`. Nodes with the same seed and weight always tie, and the one with the lower ID wins.
   */
  #score(key: PlacementKey, n: number): number {
    const uniform = (murmur53(key, this.#seeds[n] as number) + 1) / (2 ** 53 + 2);
    return weightOf(this.nodes[n] as PlacementNode) / -Math.log(uniform);
  }
}
