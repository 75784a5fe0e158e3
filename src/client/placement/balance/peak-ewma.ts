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
import { isProbeDue } from "./adaptive-outliers.ts";
import { haveEqualWeights, type Policy, type Slot, totalWeight } from "./policy.ts";

/** The time constant of the decay: after this long without calls, a latency has fallen to 1/e of its value. */
const DECAY_MS = 10_000;
/** The latency assumed for an instance that has calls in flight but has not completed any yet. */
const UNKNOWN_LATENCY_MS = 60_000;

/** The minimum latency recorded for a failed call, so that an instance that fails quickly does not look fast. */
const FAILURE_PENALTY_MS = 1_000;

/** With unequal weights, an instance loses a call only if it costs this many times more than the other. */
const TOLERATED_RATIO = 2;
/** Added to both latencies in that comparison, so that jitter and connection setup do not override the weights. */
const TOLERATED_MS = 50;
/** Added to both loads, so that a small instance does not win merely by being idle. */
const TOLERATED_CALLS = 3;

interface Latency {
  /** The number of picks that the policy had made. */
  readonly picks: number;
  readonly averageMs: number;
  readonly at: number;
}

/**
 * @param seed an unsigned 32-bit integer
 * @param remeasures whether to probe an avoided instance, instead of waiting a minute or more for its latency to decay
 */
export function peakEwma<T extends PlacementNode>(
  seed: number,
  remeasures: boolean,
  isProportional: boolean,
): Policy<T> {
  let picks = 0;
  const latencies = new Map<Slot<T>, Latency>();
  const randomInt = createRandomInt(seed);

  function averageOf(slot: Slot<T>, now: number): number | null {
    const known = latencies.get(slot);
    return known === undefined ? null : known.averageMs * Math.exp(-Math.max(0, now - known.at) / DECAY_MS);
  }

  function isStale(slot: Slot<T>, now: number): boolean {
    const known = latencies.get(slot);
    return remeasures && known !== undefined && slot.calls === 0 && isProbeDue(now - known.at, picks - known.picks);
  }

  function latencyOf(slot: Slot<T>, now: number): number {
    if (isStale(slot, now)) return 0;
    return averageOf(slot, now) ?? (slot.calls === 0 ? 0 : UNKNOWN_LATENCY_MS);
  }

  function drawByWeight(slots: readonly Slot<T>[]): Slot<T> {
    let rest = (randomInt(2 ** 32) / 2 ** 32) * totalWeight(slots);
    for (const slot of slots) {
      rest -= slot.weight;
      if (rest < 0) return slot;
    }
    return slots[0] as Slot<T>;
  }

  /** The weights set the odds of the draw. Dividing the cost by them would make a small instance lose every time. */
  function chooseByWeight(available: readonly Slot<T>[], now: number): Slot<T> {
    const one = drawByWeight(available);
    const other = drawByWeight(available.filter((slot) => slot !== one));
    const unit = Math.min(one.weight, other.weight);
    const cost = (slot: Slot<T>): number =>
      (latencyOf(slot, now) + TOLERATED_MS) * (TOLERATED_CALLS + (slot.calls * unit) / slot.weight);
    return cost(one) > TOLERATED_RATIO * cost(other) ? other : one;
  }

  function chooseByCost(available: readonly Slot<T>[], now: number): Slot<T> {
    const first = randomInt(available.length);
    const one = available[first] as Slot<T>;
    if (available.length === 1) return one;
    const other = available[(first + 1 + randomInt(available.length - 1)) % available.length] as Slot<T>;
    const cost = (slot: Slot<T>, latency: number): number => (latency * (slot.calls + 1)) / slot.weight;
    const difference = cost(one, latencyOf(one, now)) - cost(other, latencyOf(other, now));
    return (difference || cost(one, 1) - cost(other, 1)) <= 0 ? one : other;
  }

  return {
    choose(available, { now }) {
      picks++;
      const slot =
        !isProportional || haveEqualWeights(available) ? chooseByCost(available, now) : chooseByWeight(available, now);
      if (isStale(slot, now)) latencies.delete(slot);
      return slot;
    },
    onRecovered(slot, now) {
      latencies.set(slot, { averageMs: 0, at: now, picks });
    },
    onCallEnded(slot, { now, tookMs: elapsedMs, ok }) {
      const tookMs = ok ? elapsedMs : Math.max(elapsedMs, FAILURE_PENALTY_MS);
      const average = averageOf(slot, now) ?? 0;
      const known = latencies.get(slot);
      const decay = known === undefined ? 0 : Math.exp(-Math.max(0, now - known.at) / DECAY_MS);
      const averageMs = tookMs >= average ? tookMs : average + (1 - decay) * tookMs;
      latencies.set(slot, { averageMs, at: now, picks });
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
