/**
 * Jump consistent hashing, for numbered buckets that are added and removed only at the end. It is fast, evenly balanced
 * and needs no lookup table. Removing a node from the middle renumbers all later nodes, so it suits shards rather than
 * servers.
 *
 * J. Lamping, E. Veach, "A fast, minimal memory, consistent hash algorithm" (2014).
 */

import { hashUint32, murmur3 } from "./murmur3.ts";
import {
  checkNodes,
  type Placement,
  type PlacementKey,
  type PlacementNode,
  throwInvalidArgument,
  weightOf,
} from "./placement.ts";

/**
 * Creates a jump consistent hash over the nodes **in the order given**. Add and remove nodes only at the end.
 * The keys of a removed node spread over all others, regardless of their order in `preference()` and `replicas()`.
 * @throws QuorateError `INVALID_ARGUMENT` for invalid nodes, including any with a weight other than 1
 */
export function jump(nodes: readonly PlacementNode[]): Placement {
  nodes = checkNodes(nodes, "jump");
  for (const node of nodes) {
    if (weightOf(node) !== 1) {
      throwInvalidArgument(
        `node ${JSON.stringify(node.id)} has weight ${weightOf(node)}, but jump hashing does not support weights: use ring()`,
      );
    }
  }
  return new Jump([...nodes]);
}

class Jump implements Placement {
  readonly nodes: readonly PlacementNode[];

  constructor(nodes: readonly PlacementNode[]) {
    this.nodes = nodes;
  }

  locate(key: PlacementKey): PlacementNode | null {
    return this.nodes[bucketOf(murmur3(key, LOW_SEED), murmur3(key, HIGH_SEED), this.nodes.length)] ?? null;
  }

  /** Yields the key's own bucket, then the buckets found by rehashing repeatedly, then any remaining nodes in order. */
  *preference(key: PlacementKey): Iterable<PlacementNode> {
    let low = murmur3(key, LOW_SEED);
    let high = murmur3(key, HIGH_SEED);
    const remaining = new Set(this.nodes);
    for (let tries = 0; remaining.size > 0 && tries < 4 * this.nodes.length; tries++) {
      const node = this.nodes[bucketOf(low, high, this.nodes.length)] as PlacementNode;
      if (remaining.delete(node)) yield node;
      low = hashUint32(low, LOW_SEED);
      high = hashUint32(high, HIGH_SEED);
    }
    yield* remaining;
  }
}

/** Seeds of the two halves of a key's hash. */
const LOW_SEED = 0x10_2030;
const HIGH_SEED = 0x40_5060;
/** The halves of the paper's 64-bit multiplier, 2862933555777941757. */
const FACTOR_LOW = 0x87b0_b0fd;
const FACTOR_HIGH = 0x27bb_2ee6;

/**
 * Maps a 64-bit hash, given as the unsigned 32-bit halves `low` and `high`, to a bucket.
 * @returns a number from 0 to `buckets` - 1, or -1 if there are no buckets
 */
export function bucketOf(low: number, high: number, buckets: number): number {
  let bucket = -1;
  let next = 0;
  let lowHalf = low;
  let highHalf = high;
  while (next < buckets) {
    bucket = next;
    // Compute state × 2862933555777941757 + 1 modulo 2^64, using 32-bit halves.
    const product = Math.imul(lowHalf, FACTOR_LOW) >>> 0;
    const cross = Math.imul(highHalf, FACTOR_LOW) + Math.imul(lowHalf, FACTOR_HIGH);
    const carried = product === 0xffff_ffff ? 1 : 0;
    highHalf = (highOfProduct(lowHalf, FACTOR_LOW) + cross + carried) >>> 0;
    lowHalf = (product + 1) >>> 0;
    next = Math.floor((bucket + 1) * (2 ** 31 / ((highHalf >>> 1) + 1)));
  }
  return bucket;
}

/** Returns the upper 32 bits of the 64-bit product of two unsigned 32-bit numbers. */
function highOfProduct(a: number, b: number): number {
  const low = (a & 0xffff) * (b & 0xffff);
  const middle = (a >>> 16) * (b & 0xffff) + Math.floor(low / 2 ** 16);
  const other = (a & 0xffff) * (b >>> 16) + (middle % 2 ** 16);
  return (a >>> 16) * (b >>> 16) + Math.floor(middle / 2 ** 16) + Math.floor(other / 2 ** 16);
}
