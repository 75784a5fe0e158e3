import type { Random } from "../../environment.ts";
import { SeededRandom } from "../../server/consensus/random.ts";

/** Implements the `Random` interface on a seeded stream. */
export class VirtualRandom implements Random {
  readonly #stream: SeededRandom;

  constructor(stream: SeededRandom) {
    this.#stream = stream;
  }

  uint32(): number {
    return this.#stream.uint32();
  }

  uint64(): bigint {
    return (BigInt(this.#stream.uint32()) << 32n) | BigInt(this.#stream.uint32());
  }
}

/** Derives an independent stream, consuming one value of `random`. Using the new stream does not affect any other. */
export function streamFrom(random: SeededRandom): SeededRandom {
  return new SeededRandom(random.uint32());
}

/** Derives a seed deterministically from a base seed and a name (32-bit FNV-1a). */
export function seedOfName(seed: number, name: string): number {
  let hash = 0x811c9dc5 ^ seed;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return hash >>> 0;
}
