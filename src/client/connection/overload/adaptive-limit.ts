/**
 * Decides whether a call is sent or waits in the client. `docs/internals/overload.md` explains the policy.
 *
 *     open ──(latency keeps rising)──▶ trial ──(less load was faster)──▶ limited
 *       ▲                                │                                  │
 *       └──────(it was just as slow)─────┴─────────(no call waits)──────────┘
 *
 * Latency alone proves nothing, so a limit needs an experiment. A trial lets most requests in flight finish, and then
 * sends a probe. If that is faster, the others were waiting behind each other.
 */
import { type TimeBudget, timeoutOf } from "../../context/admission.ts";
import { LatencyRise, type Rise, type Sample } from "./latency-rise.ts";
import { DANGER_MS, SaturationLimit, type Sender } from "./saturation-limit.ts";

/** In a rise this steep, the requests were sent almost together. Only a queue answers those one after another. */
const QUEUE_SLOPE = 10;
/** A steeper rise is rare without a queue, and would soon be dangerous with one. */
const GRADUAL_SLOPE = 1.1;
/** A trial lowers the load to this part, and expects the latency to fall below `TRIAL_LATENCY` of what it was. */
const TRIAL_LOAD = 1 / 4;
const TRIAL_LATENCY = 0.8;
/** Replaces that load once requests have timed out, because those may still be queued. */
const BLIND_LOAD = 2;
/** At a higher latency, a trial would delay calls so much that it needs an urgent reason. */
const CHEAP_TRIAL_MS = 1_000;
/** The part of a call's budget that a trial and the request may use together. */
const BUDGET_MARGIN = 0.9;
/** Timeouts that begin abruptly may be those of a pause. They start a trial only if they last this long. */
const PAUSE_MS = 10_000;
/** The longest time for which the result of a trial counts without new evidence. */
const MEMORY_MS = 30_000;

export interface Flight extends TimeBudget {
  readonly sentAt: number;
  /** The work in flight when this was sent, including itself. */
  readonly load: number;
}

interface Trial {
  readonly state: "trial";
  /** The load and the latency before the trial. */
  readonly before: Sample;
  /** How long a call with this budget can wait for the trial. */
  readonly slackMs: (budgetMs: number) => number;
  deadline: number;
  probedAt: number;
  /** Whether requests have timed out. A slow probe may then have waited behind them, so it does not end the trial. */
  isBlind: boolean;
}

interface Limited {
  readonly state: "limited";
  readonly limit: SaturationLimit;
  readonly since: number;
  /** When a call last waited, or latency rose. */
  neededAt: number;
  isHolding: boolean;
}

export class AdaptiveLimit {
  readonly #sender: Sender;
  readonly #rise: LatencyRise;
  #lastRise: Rise | null = null;
  #phase: Trial | Limited | null = null;
  /** The last trial that found the server only slow. It counts until the server is faster again. */
  #refuted: Trial | null = null;
  /** The current series of timeouts. It ends when responses have used up its `lead`. */
  #timeouts = { lead: 0, since: 0, lastAt: -Infinity };

  constructor(sender: Sender) {
    this.#sender = sender;
    this.#rise = new LatencyRise(sender.samples);
  }

  get isOpen(): boolean {
    return this.#phase === null;
  }

  get isLimited(): boolean {
    return this.#phase?.state === "limited";
  }

  /** The latency to expect under the limit, or 0 if there is none. */
  get latencyMs(): number {
    return this.#phase?.state === "limited" ? this.#phase.limit.latencyMs : 0;
  }

  /** When the current trial ends at the latest, if there is one. */
  get trialEndsAt(): number | undefined {
    return this.#phase?.state === "trial" ? endOf(this.#phase) : undefined;
  }

  /** Call this before a call may have to wait. A trial ends before it could make the call late. */
  arrived({ budgetMs }: TimeBudget, now: number): void {
    const trial = this.#phase;
    if (trial?.state !== "trial") return;
    const isLateAnyway = budgetMs < trial.before.latencyMs + 1;
    if (!isLateAnyway) trial.deadline = Math.min(trial.deadline, now + trial.slackMs(budgetMs));
  }

  /** Whether more work may be sent while `load` is in flight. */
  admits(load: number, now: number): boolean {
    const phase = this.#phaseAt(now);
    if (phase === null) return true;
    if (phase.state === "limited") {
      if (phase.isHolding || load >= phase.limit.value) phase.neededAt = now;
      phase.isHolding = load >= phase.limit.value;
      return !phase.isHolding;
    }
    if (load >= (phase.isBlind ? BLIND_LOAD : TRIAL_LOAD * phase.before.load)) return false;
    phase.probedAt = Math.min(phase.probedAt, now);
    return true;
  }

  /** Records that a call was shed, or held by a lower limit. Either shows that the overload continues. */
  shed(now: number): void {
    if (this.#phase?.state === "limited") this.#phase.neededAt = now;
  }

  /** @param isLate whether the request was a batch, and all of its calls have timed out */
  responded(flight: Flight, now: number, isLate = false): void {
    const { sentAt, load } = flight;
    const [phase, latencyMs, timeoutMs] = [this.#phaseAt(now), Math.max(1, now - sentAt), timeoutOf(flight)];
    const response = { sentAt, load, latencyMs };
    // A trial may have had to end before its probe could return.
    const trial = phase?.state === "trial" ? phase : this.#refuted;
    const isFast = trial !== null && latencyMs < TRIAL_LATENCY * trial.before.latencyMs;
    if (isFast) this.#refuted = null;
    let rise = this.#rise.add(response, timeoutMs, this.#timeouts.lead >= this.#sender.samples);
    // Requests that have timed out are missing from the load.
    if (rise !== null && !hasMoreLoad(rise) && this.#timeouts.lastAt < sentAt) rise = null;
    if (phase?.state === "limited") {
      if (rise !== null) phase.neededAt = now;
      phase.limit.responded(response, timeoutMs, now);
    } else if (isFast && sentAt >= trial.probedAt && sentAt < endOf(trial)) {
      this.#startLimit(trial.before, latencyMs, timeoutMs, now);
    } else if (phase?.isBlind === false && completesMore(phase.before, response)) {
      this.#phase = null;
    } else if (rise !== null && rise.minSlope >= QUEUE_SLOPE) {
      const { from } = rise;
      const perMs = Math.max(load / latencyMs, (load - from.load) / (latencyMs - from.latencyMs));
      this.#startLimit({ load: perMs * latencyMs, latencyMs }, from.latencyMs, timeoutMs, now);
    } else {
      this.#lastRise = rise ?? this.#lastRise;
      if (isLate) this.timedOut(flight, now, this.#sender.samples);
      else if (this.#timeouts.lead > 0) this.#timeouts.lead -= this.#sender.samples / 2;
      if (rise !== null && this.#phase === null) this.#onRise(rise, flight, now);
    }
  }

  /** Records a request that was sent, and missed its deadline. */
  timedOut({ sentAt }: Flight, now: number, weight = 1): void {
    const [phase, rise, { samples }] = [this.#phaseAt(now), this.#lastRise, this.#sender];
    if (phase?.state === "limited") return phase.limit.timedOut(sentAt, now);
    const [old, latencyMs] = [this.#timeouts, Math.max(1, now - sentAt)];
    const continues = old.lead > 0 && sentAt - old.lastAt <= latencyMs;
    const [lead, since] = continues ? [Math.min(old.lead + weight, 2 * samples), old.since] : [weight, now];
    this.#timeouts = { lead, since, lastAt: now };
    if (phase !== null) phase.isBlind = true;
    if (phase !== null || lead < samples) return;
    if (rise !== null && leadsTo(rise, sentAt, latencyMs))
      this.#startTrial({ load: rise.to.load, latencyMs }, latencyMs * (1 + rise.maxSlope), () => 0, now);
    else if (sentAt - since >= PAUSE_MS) this.#startTrial({ load: 1, latencyMs }, now - since, () => 0, now);
  }

  /** Starts a trial while it is cheap, or when the rise is about to cost the client its session. */
  #onRise({ to, minSlope, maxSlope }: Rise, { budgetMs }: TimeBudget, now: number): void {
    const isRefuted = this.#refuted !== null && now - this.#refuted.probedAt < MEMORY_MS;
    const drainMs = to.latencyMs * (1 + maxSlope);
    // If the server is only becoming slower, it continues to do so while a call waits.
    const growth = 1 + Math.min(maxSlope, GRADUAL_SLOPE);
    const slackMs = (budget: number): number => {
      const spareMs = (BUDGET_MARGIN * budget) / growth - to.latencyMs;
      // A shorter trial would end before its probe is sent.
      return spareMs < (growth - 1 / 2) * to.latencyMs ? 0 : spareMs;
    };
    const isDangerous = to.latencyMs * (1 + minSlope) >= DANGER_MS;
    if (!isRefuted && (isDangerous || minSlope > GRADUAL_SLOPE)) this.#startTrial(to, drainMs, () => Infinity, now);
    else if (slackMs(budgetMs) > 0 && (isDangerous || (!isRefuted && to.latencyMs <= CHEAP_TRIAL_MS)))
      this.#startTrial(to, drainMs, slackMs, now);
  }

  /** @param drainMs the time that the requests in flight are expected to need */
  #startTrial(before: Sample, drainMs: number, slackMs: Trial["slackMs"], now: number): void {
    this.#phase = { state: "trial", before, slackMs, deadline: now + 2 * drainMs, probedAt: Infinity, isBlind: false };
  }

  #startLimit(saturated: Sample, fastMs: number, timeoutMs: number, now: number): void {
    const latencyMs = Math.max(Math.min(fastMs, timeoutMs / 3), this.#sender.targetMs(timeoutMs));
    const limit = new SaturationLimit(this.#sender, saturated, latencyMs, now);
    this.#phase = { state: "limited", limit, since: now, neededAt: now, isHolding: false };
    this.#timeouts.lead = 0;
  }

  #phaseAt(now: number): Trial | Limited | null {
    const phase = this.#phase;
    if (phase?.state === "limited") {
      // An overload that has lasted is likely to return, so its limit stays for as long again.
      const lastedMs = phase.isHolding ? Infinity : Math.max(phase.neededAt - phase.since, 2 * phase.limit.latencyMs);
      if (now - phase.neededAt > Math.min(MEMORY_MS, lastedMs)) this.#phase = null;
    } else if (phase !== null && now >= endOf(phase)) {
      if (phase.probedAt <= now) this.#refuted = phase;
      this.#phase = null;
    }
    return this.#phase;
  }
}

/** Whether the load has grown with the latency. A steep rise leaves it little time for that. */
function hasMoreLoad({ from, to, minSlope }: Rise): boolean {
  return to.load / from.load > (minSlope > GRADUAL_SLOPE ? 1.25 : Math.sqrt(to.latencyMs / from.latencyMs));
}

/** Whether much more load took about as long. A few more requests prove nothing, because they may be small ones. */
function completesMore(before: Sample, { load, latencyMs }: Sample): boolean {
  return load >= before.load + Math.max(before.load, 12) && TRIAL_LATENCY * latencyMs < before.latencyMs;
}

function endOf({ before, deadline, probedAt, isBlind }: Trial): number {
  return isBlind ? deadline : Math.min(deadline, probedAt + TRIAL_LATENCY * before.latencyMs);
}

/** Whether a rise, had it continued for one more request, explains that request's latency. */
function leadsTo({ to, maxSlope }: Rise, sentAt: number, latencyMs: number): boolean {
  const passedMs = sentAt - to.sentAt;
  return passedMs < latencyMs && to.latencyMs + maxSlope * passedMs >= latencyMs;
}
