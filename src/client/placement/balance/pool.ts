import { checkOptions, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { checkNodes, type PlacementNode, weightOf } from "../placement.ts";
import { AdaptiveOutliers } from "./adaptive-outliers.ts";
import { type OutlierDetector, type OutlierOptions, Outliers } from "./outliers.ts";
import type { Balancer, PickRequest, PickResult, Policy, Slot } from "./policy.ts";
import { SlowStart, type SlowStartOptions } from "./slow-start.ts";

/**
 * If less than this fraction of the instances in the caller's zone is available, other zones are used too, to avoid
 * overloading the rest.
 */
const MIN_LOCAL_FRACTION = 0.5;

/** Options that apply to every load balancing policy. */
export interface PoolOptions {
  /** The caller's zone. Its instances are preferred while at least half of them are available. */
  readonly zone?: string;
  /** Ejects instances after consecutive failures. Default: disabled. */
  readonly outliers?: OutlierOptions;
  /** Ramps up traffic to new instances gradually. Default: disabled. */
  readonly slowStart?: SlowStartOptions;
}

const time = is.numeric("the current time in milliseconds", Number.isFinite);

const PICK_REQUEST: Spec<PickRequest> = { now: required(time), key: is.textOrBytes, isExcluded: is.callback };

/**
 * Implements `Balancer`: tracks a service's instances and calls in flight, and applies zone preference, outlier
 * ejection and slow start before the policy chooses.
 */
export class Pool<T extends PlacementNode> implements Balancer<T> {
  readonly #policy: Policy<T>;
  readonly #zone: string | undefined;
  readonly #outliers: OutlierDetector<Slot<T>> | null;
  readonly #slowStart: SlowStart<Slot<T>> | null;
  readonly #sortKeyOf: (id: string) => string;
  /** Sorted by `sortKey`. */
  #slots: Slot<T>[] = [];

  constructor(policy: Policy<T>, options: PoolOptions, sortKeyOf: (id: string) => string = (id) => id) {
    this.#sortKeyOf = sortKeyOf;
    this.#policy = policy;
    this.#zone = options.zone;
    const Detector = options.outliers?.adaptive === true ? AdaptiveOutliers : Outliers;
    this.#outliers = options.outliers === undefined ? null : new Detector<Slot<T>>(options.outliers);
    this.#slowStart = options.slowStart === undefined ? null : new SlowStart(options.slowStart);
  }

  update(instances: readonly T[], now: number): void {
    now = time(now, "balancer.update", "now");
    instances = checkNodes(instances, "balancer.update");
    const known = new Map(this.#slots.map((slot) => [slot.instance.id, slot]));
    const isFirst = known.size === 0;
    this.#slots = instances.map((instance) => {
      const slot = known.get(instance.id);
      known.delete(instance.id);
      if (slot === undefined) {
        const joined: Slot<T> = {
          instance,
          sortKey: this.#sortKeyOf(instance.id),
          weight: weightOf(instance),
          calls: 0,
        };
        // Skip slow start if the pool was empty, because no warm instance could take the load.
        if (!isFirst) this.#slowStart?.add(joined, now);
        return joined;
      }
      slot.instance = instance;
      return slot;
    });
    this.#slots.sort((a, b) => (a.sortKey < b.sortKey ? -1 : 1));
    for (const slot of known.values()) {
      this.#policy.onRemoved?.(slot);
      this.#outliers?.remove(slot);
      this.#slowStart?.remove(slot);
    }
  }

  pick(request: PickRequest<T>): PickResult<T> | null {
    request = checkOptions("balancer.pick", request, PICK_REQUEST);
    const { now, isExcluded } = request;
    const all = isExcluded === undefined ? this.#slots : this.#slots.filter(({ instance }) => !isExcluded(instance));
    if (all.length === 0) return null;
    const available = this.#updateWeights(this.#selectAvailable(all, now), now);
    // A policy may avoid an instance that has failed, so the pool sends the probes. A keyed call probes only its owner.
    const isKeyed = this.#policy.usesKeys === true && request.key !== undefined;
    const outliers = this.#outliers;
    const probed = isKeyed
      ? undefined
      : available.find((slot) => outliers?.awaitsProbe?.(slot) && !outliers.isEjected(slot, now));
    const slot = probed ?? this.#policy.choose(available, request);
    const probeTimeoutMs = outliers?.recordPick?.(slot, now);
    const isProbe = probeTimeoutMs !== undefined;
    slot.calls++;
    let hasEnded = false;
    return {
      instance: slot.instance,
      ...(isProbe ? { probeTimeoutMs } : {}),
      responded: () => {
        if (!hasEnded && this.#slots.includes(slot)) outliers?.recordResponse?.(slot, isProbe);
      },
      ended: ({ now: end, ok, cancelled }) => {
        end = time(end, "picked.ended", "now");
        ok = is.boolean(ok ?? false, "picked.ended", "ok");
        if (hasEnded) return;
        hasEnded = true;
        slot.calls--;
        // Keep no statistics for an instance that was removed during the call.
        if (!this.#slots.includes(slot)) return;
        const call = { now: end, tookMs: Math.max(0, end - now), ok, cancelled: cancelled === true, isProbe };
        if (isProbe && ok && !call.cancelled) this.#policy.onRecovered?.(slot, end);
        this.#policy.onCallEnded?.(slot, call);
        outliers?.recordOutcome(slot, call, this.#slots.length);
      },
    };
  }

  /**
   * Returns the instances that are not ejected, limited to the caller's zone if enough of that zone is available. If
   * all are ejected, returns all of them.
   */
  #selectAvailable(all: readonly Slot<T>[], now: number): readonly Slot<T>[] {
    const available = this.#outliers === null ? all : all.filter((slot) => !this.#outliers?.isEjected(slot, now));
    const zone = this.#zone;
    if (zone !== undefined) {
      const local = available.filter(({ instance }) => instance.zone === zone);
      const zoneSize = this.#slots.filter(({ instance }) => instance.zone === zone).length;
      if (local.length > 0 && local.length >= MIN_LOCAL_FRACTION * zoneSize) return local;
    }
    return available.length > 0 ? available : all;
  }

  #updateWeights(slots: readonly Slot<T>[], now: number): readonly Slot<T>[] {
    for (const slot of slots) slot.weight = weightOf(slot.instance) * (this.#slowStart?.weightFactor(slot, now) ?? 1);
    return slots;
  }
}
