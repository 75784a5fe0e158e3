/**
 * Picks two instances at random and uses the one with the lower cost, which is its recent latency multiplied by its
 * load.
 *
 * The power of two choices (M. Mitzenmacher, 1996) balances nearly as well as comparing all instances, and stops
 * callers with the same statistics from all choosing the same instance. The latency is a moving average that decays
 * slowly but rises immediately (the "peak" of Finagle's load balancer), so an instance that slows down is avoided
 * before many calls queue there.
 */
import type { PlacementNode } from "../placement.ts";
import type { Policy, Slot } from "./policy.ts";

/** The time constant of the decay: after this long without calls, a latency has fallen to 1/e of its value. */
const DECAY_MS = 10_000;
/** The latency assumed for an instance that has calls in flight but has not completed any yet. */
const UNKNOWN_LATENCY_MS = 60_000;

/** The minimum latency recorded for a failed call, so that an instance that fails quickly does not look fast. */
const FAILURE_PENALTY_MS = 1_000;

interface Latency {
  readonly averageMs: number;
  readonly at: number;
}

/** @param options.seed an unsigned 32-bit integer */
export function peakEwma<T extends PlacementNode>({ seed }: { readonly seed: number }): Policy<T> {
  const latencies = new Map<Slot<T>, Latency>();
  const randomInt = createRandomInt(seed);

  function averageOf(slot: Slot<T>, now: number): number | null {
    const known = latencies.get(slot);
    return known === undefined ? null : known.averageMs * Math.exp(-Math.max(0, now - known.at) / DECAY_MS);
  }

  function cost(slot: Slot<T>, now: number): number {
    const average = averageOf(slot, now) ?? (slot.calls === 0 ? 0 : UNKNOWN_LATENCY_MS);
    return (average * (slot.calls + 1)) / slot.weight;
  }

  return {
    choose(available, { now }) {
      const first = randomInt(available.length);
      const one = available[first] as Slot<T>;
      if (available.length === 1) return one;
      const other = available[(first + 1 + randomInt(available.length - 1)) % available.length] as Slot<T>;
      const difference = cost(one, now) - cost(other, now);
      if (difference !== 0) return difference < 0 ? one : other;
      return (one.calls + 1) / one.weight <= (other.calls + 1) / other.weight ? one : other;
    },
    onCallEnded(slot, { now, tookMs: elapsedMs, ok }) {
      const tookMs = ok ? elapsedMs : Math.max(elapsedMs, FAILURE_PENALTY_MS);
      const average = averageOf(slot, now) ?? 0;
      const known = latencies.get(slot);
      const decay = known === undefined ? 0 : Math.exp(-Math.max(0, now - known.at) / DECAY_MS);
      const averageMs = tookMs >= average ? tookMs : average + (1 - decay) * tookMs;
      latencies.set(slot, { averageMs, at: now });
    },
    onRemoved(slot) {
      latencies.delete(slot);
    },
  };
}

/** Returns a seeded generator of integers in [0, below), using G. Marsaglia's 32-bit xorshift. */
function createRandomInt(seed: number): (below: number) => number {
  let state = (seed ^ 0x9e3779b9) >>> 0 || 1;
  return (below) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    state >>>= 0;
    return state % below;
  };
}
