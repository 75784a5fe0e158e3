/**
 * Outlier detection that compares instances with each other. An instance is ejected after consecutive failures, after
 * failing more often than the others, or when it leaves calls unanswered while the others respond. It then gets single
 * calls as probes, and returns when one succeeds.
 */
import {
  type EndedCall,
  type OutlierDetector,
  type OutlierLimits,
  type OutlierOptions,
  outlierLimits,
} from "./outliers.ts";

/** An instance hangs if it is silent for this multiple of the pool's mean latency, and at least `MIN_SILENCE_MS`. */
const SILENCE_FACTOR = 10;
const MIN_SILENCE_MS = 250;
/** Stands in for the mean latency until a call has been served. */
const ASSUMED_MEAN_MS = 100;
const MIN_PROBE_TIMEOUT_MS = 1_000;
/** The part of a failure that one success makes up for. */
const SUCCESS_CREDIT = 0.1;

/** Spaces probes in time and in calls, so that a broken instance gets at most 1% of the calls. */
export function isProbeDue(elapsedMs: number, picks: number): boolean {
  return elapsedMs >= 2_000 && picks >= 100;
}

interface Ejection {
  /** Any successful response ends an ejection for silence. */
  readonly isForSilence: boolean;
  /** The time and the pool's pick count at the ejection or its latest probe. */
  at: number;
  picks: number;
  probes: number;
  isProbing: boolean;
}

interface State {
  consecutiveFailures: number;
  /** Failures that neither its own successes nor the failures of other instances make up for. */
  excessFailures: number;
  /** The number of calls sent since the last success or `recordResponse`, and the time of the first. */
  unanswered: number;
  silentSince: number;
  pickedAt: number;
  ejection: Ejection | null;
}

export class AdaptiveOutliers<Slot> implements OutlierDetector<Slot> {
  readonly #limits: OutlierLimits;
  readonly #states = new Map<Slot, State>();
  #picks = 0;
  #meanMs: number | null = null;

  constructor(options: OutlierOptions) {
    this.#limits = outlierLimits(options);
  }

  isEjected(slot: Slot, now: number): boolean {
    const state = this.#states.get(slot);
    return state !== undefined && this.#isAvoided(state, now);
  }

  #isAvoided({ ejection }: State, now: number): boolean {
    if (ejection === null) return false;
    const { baseMs, maxMs } = this.#limits;
    // This applies under light traffic, and if a probe never ends.
    if (now - ejection.at >= Math.min(maxMs, baseMs * (ejection.probes + 1))) return false;
    return ejection.isProbing || !isProbeDue(now - ejection.at, this.#picks - ejection.picks);
  }

  awaitsProbe(slot: Slot): boolean {
    return this.#stateOf(slot).ejection !== null;
  }

  /** A zone, a hash key or a large weight can send every call to silent instances, so that no other one responds. */
  peersToCompare(slot: Slot, slots: readonly Slot[], now: number, total: number): readonly Slot[] {
    const overdue = now - this.#silenceMs();
    const isSilent = (one: Slot): boolean => this.#isSilent(this.#stateOf(one), overdue);
    if (!isSilent(slot) || this.awaitsProbe(slot)) return [];
    if (this.#ejected().filter((state) => this.#isAvoided(state, now)).length >= this.#maxEjected(total)) return [];
    const peers = slots.filter((one) => (this.awaitsProbe(one) ? !this.isEjected(one, now) : !isSilent(one)));
    if (peers.some((one) => this.#stateOf(one).pickedAt >= overdue)) return [];
    const fewest = peers.reduce((least, one) => Math.min(least, this.#stateOf(one).unanswered), Infinity);
    return peers.filter((one) => this.#stateOf(one).unanswered === fewest);
  }

  recordPick(slot: Slot, now: number): number | undefined {
    this.#picks++;
    const state = this.#stateOf(slot);
    state.pickedAt = now;
    if (state.unanswered++ === 0) state.silentSince = now;
    const { ejection } = state;
    if (ejection === null) return undefined;
    // An instance that was picked for lack of any other gets all the time that the call has.
    if (this.isEjected(slot, now)) return Number.POSITIVE_INFINITY;
    state.ejection = { ...ejection, at: now, picks: this.#picks, probes: ejection.probes + 1, isProbing: true };
    return Math.max(MIN_PROBE_TIMEOUT_MS, SILENCE_FACTOR * (this.#meanMs ?? Number.POSITIVE_INFINITY));
  }

  /** Keeps the failure counts, so a probe that responds and then fails ejects the instance again. */
  recordResponse(slot: Slot, isProbe: boolean): void {
    const state = this.#stateOf(slot);
    state.unanswered = 0;
    if (isProbe || state.ejection?.isForSilence === true) state.ejection = null;
  }

  recordOutcome(slot: Slot, call: EndedCall, total: number): void {
    const state = this.#stateOf(slot);
    const { ejection } = state;
    if (ejection !== null && call.isProbe) {
      ejection.isProbing = false;
      ejection.at = call.now;
    }
    if (call.cancelled) return;
    if (!call.ok) {
      if (ejection === null) this.#recordFailure(state, call.now, total);
    } else if (ejection === null || ejection.isForSilence || call.isProbe) {
      this.#recordSuccess(state, call, total);
    }
  }

  remove(slot: Slot): void {
    this.#states.delete(slot);
    // A smaller pool allows fewer ejections.
    const allowed = this.#maxEjected(this.#states.size);
    for (const state of this.#ejected().slice(allowed)) state.ejection = null;
  }

  #recordFailure(state: State, now: number, total: number): void {
    // Only an instance that fails more than twice as often as the mean of the others builds up an excess.
    for (const other of this.#states.values()) {
      if (other !== state) other.excessFailures = Math.max(0, other.excessFailures - 2 / (total - 1));
    }
    const { failures } = this.#limits;
    state.consecutiveFailures++;
    state.excessFailures = Math.min(failures, state.excessFailures + 1);
    if (Math.max(state.consecutiveFailures, state.excessFailures) >= failures) this.#eject(state, now, total, false);
  }

  #recordSuccess(state: State, { now, tookMs, declined }: EndedCall, total: number): void {
    state.ejection = null;
    state.consecutiveFailures = 0;
    state.unanswered = 0;
    state.excessFailures = Math.max(0, state.excessFailures - SUCCESS_CREDIT);
    // Quick refusals must not make the instances that do the work look silent.
    const sampleMs = declined ? Math.max(tookMs, this.#meanMs ?? ASSUMED_MEAN_MS) : tookMs;
    this.#meanMs = 0.9 * (this.#meanMs ?? sampleMs) + 0.1 * sampleMs;
    // Silence is measured up to the start of this call, so a pause of this process ejects no instance.
    const overdue = now - tookMs - this.#silenceMs();
    for (const other of this.#states.values()) {
      if (this.#isSilent(other, overdue) && other.ejection === null) this.#eject(other, now, total, true);
    }
  }

  #silenceMs(): number {
    return Math.max(MIN_SILENCE_MS, SILENCE_FACTOR * (this.#meanMs ?? ASSUMED_MEAN_MS));
  }

  #isSilent(state: State, since: number): boolean {
    return state.unanswered >= this.#limits.failures && state.silentSince < since;
  }

  #maxEjected(total: number): number {
    return Math.floor(this.#limits.mostPart * total);
  }

  #eject(state: State, now: number, total: number, isForSilence: boolean): void {
    const ejected = this.#ejected();
    if (ejected.length >= this.#maxEjected(total)) {
      // An instance in another zone, or one that owns no key in use, gets no probe. It must not use up the limit.
      const unprobed = ejected.find((other) => !this.#isAvoided(other, now));
      if (unprobed === undefined) return;
      unprobed.ejection = null;
      unprobed.unanswered = 0;
    }
    state.ejection = { isForSilence, at: now, picks: this.#picks, probes: 0, isProbing: false };
  }

  #ejected(): State[] {
    return [...this.#states.values()].filter(({ ejection }) => ejection !== null);
  }

  #stateOf(slot: Slot): State {
    let state = this.#states.get(slot);
    if (state === undefined) {
      state = {
        consecutiveFailures: 0,
        excessFailures: 0,
        unanswered: 0,
        silentSince: 0,
        pickedAt: -Infinity,
        ejection: null,
      };
      this.#states.set(slot, state);
    }
    return state;
  }
}
