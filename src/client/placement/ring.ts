/**
 * Consistent hashing: each node has points on a ring of 2³² positions, and a key belongs to the first point at or after
 * its hash.
 *
 *        b     a              A removed node's arcs pass to the next points on the ring, and an added node takes
 *     c ╭──●──●──╮ b          arcs from the next points. No key moves between two nodes that remain.
 *       ●        ●
 *       │   key ─┼─▶ ● a      D. Karger and others, "Consistent hashing and random trees" (STOC 1997).
 *       ╰──●──●──╯
 *          a    c
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { hashUint32, murmur3 } from "./murmur3.ts";
import {
  checkNodes,
  type Placement,
  type PlacementKey,
  type PlacementNode,
  sortedById,
  throwInvalidArgument,
  weightOf,
} from "./placement.ts";

/** Options for `ring`. */
export interface RingOptions {
  /**
   * Virtual nodes per unit of weight. A node's share of the keys deviates from its fair share by a fraction of about
   * 1/√points. Default 256.
   */
  readonly points?: number;
  /** Rings with different seeds place keys independently. Unsigned 32-bit, default 0. */
  readonly seed?: number;
}

const DEFAULT_POINTS = 256;
const MAX_POINTS_PER_NODE = 10_000;
/** The maximum number of points over all nodes, which take 64 MiB of memory. */
const MAX_POINTS = 2 ** 23;
/**
 * For sorting, a point is packed into a 53-bit number: its position in the upper 32 bits and its node's index in the
 * lower 21.
 */
const MAX_NODES = 2 ** 21;

const RING: Spec<RingOptions> = { points: is.integer(1, MAX_POINTS_PER_NODE), seed: is.integer(0, 2 ** 32 - 1) };

/**
 * Creates a consistent hash ring. The order of the nodes does not matter.
 * @throws QuorateError `INVALID_ARGUMENT` for invalid nodes or options
 * @example
 * ```ts
 * const shards = ring([{ id: "a", zone: "z1" }, { id: "b", zone: "z2", weight: 2 }]);
 * shards.locate("user/42")?.id;
 * ```
 */
export function ring(nodes: readonly PlacementNode[], options: RingOptions = {}): Placement {
  options = checkOptions("ring", options, RING);
  const { points = DEFAULT_POINTS, seed = 0 } = options;
  nodes = checkNodes(nodes, "ring");
  return new Ring(sortedById(nodes), points, seed);
}

/** Whether a ring of these nodes, with the default options, is within the limit on points. */
export function fitsRing(nodes: readonly PlacementNode[]): boolean {
  return nodes.reduce((sum, node) => sum + pointsOf(node, DEFAULT_POINTS), 0) <= MAX_POINTS;
}

function pointsOf(node: PlacementNode, pointsPerWeight: number): number {
  return Math.max(1, Math.round(weightOf(node) * pointsPerWeight));
}

class Ring implements Placement {
  readonly nodes: readonly PlacementNode[];
  readonly #seed: number;
  /** The positions of the points in ascending order. `#owners` holds the index of each point's node. */
  readonly #positions: Uint32Array;
  readonly #owners: Uint32Array;
  /** An index that divides the ring into equal arcs and holds the first point at or after the start of each. */
  readonly #starts: Uint32Array;
  readonly #shift: number;

  constructor(nodes: readonly PlacementNode[], pointsPerWeight: number, seed: number) {
    const counts = nodes.map((node) => pointsOf(node, pointsPerWeight));
    const total = counts.reduce((sum, count) => sum + count, 0);
    if (total > MAX_POINTS || nodes.length > MAX_NODES) {
      throwInvalidArgument(
        `the ring would have ${total} points, more than ${MAX_POINTS}: use fewer points or smaller weights`,
      );
    }
    const points = new Float64Array(total);
    let index = 0;
    nodes.forEach(({ id }, owner) => {
      const idHash = murmur3(id, seed);
      // Two IDs may have the same hash, so a second hash with another seed is mixed in.
      const tag = murmur3(id, ~seed >>> 0);
      for (let n = 0; n < (counts[owner] ?? 0); n++) {
        points[index++] = hashUint32(hashUint32(n, idHash), tag) * MAX_NODES + owner;
      }
    });
    // Points at the same position are ordered by node ID, so ties are resolved the same way on every machine.
    points.sort();
    this.nodes = nodes;
    this.#seed = seed;
    this.#positions = new Uint32Array(total);
    this.#owners = new Uint32Array(total);
    for (let n = 0; n < total; n++) {
      const point = points[n] as number;
      this.#positions[n] = Math.floor(point / MAX_NODES);
      this.#owners[n] = point % MAX_NODES;
    }
    this.#shift = shiftFor(total);
    this.#starts = new Uint32Array(2 ** (32 - this.#shift));
    for (let arc = 0, point = 0; arc < this.#starts.length; arc++) {
      while (point < total && (this.#positions[point] as number) >>> this.#shift < arc) point++;
      this.#starts[arc] = point;
    }
  }

  locate(key: PlacementKey): PlacementNode | null {
    return this.#owners.length === 0 ? null : this.#ownerAt(this.#successor(murmur3(key, this.#seed)));
  }

  *preference(key: PlacementKey): Iterable<PlacementNode> {
    const total = this.#owners.length;
    if (total === 0) return;
    const first = this.#successor(murmur3(key, this.#seed));
    const seen = new Set<PlacementNode>();
    for (let n = 0; n < total && seen.size < this.nodes.length; n++) {
      const node = this.#ownerAt((first + n) % total);
      if (seen.has(node)) continue;
      seen.add(node);
      yield node;
    }
  }

  #ownerAt(point: number): PlacementNode {
    return this.nodes[this.#owners[point] as number] as PlacementNode;
  }

  /** Returns the index of the first point at or after `position`, wrapping around at the end of the ring. */
  #successor(position: number): number {
    const positions = this.#positions;
    let index = this.#starts[position >>> this.#shift] as number;
    while (index < positions.length && (positions[index] as number) < position) index++;
    return index === positions.length ? 0 : index;
  }
}

/** Returns the right shift that maps a position to its arc, chosen so that there are about as many arcs as points. */
function shiftFor(points: number): number {
  return 32 - Math.min(23, Math.max(1, Math.ceil(Math.log2(Math.max(1, points)))));
}
