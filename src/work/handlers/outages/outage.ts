/**
 * Decides from the outcomes of a worker's runs whether the worker cannot work, or only some tasks cannot run. Messages of a
 * `process` handler count as tasks here. `docs/internals/outages.md` gives the reasons.
 *
 *     available ──a refusal for the worker, or `MAX_TOLERATED` of unknown scope in a row──▶ unavailable (`probes.ts`)
 *         ▲                                                                                    │
 *         └──────────────────────────a later run is not refused────────────────────────────────┘
 *
 * A refused task returns to its place. If it is refused again although a later run has succeeded, it alone is delayed.
 */

import type { Refusal } from "../../../client/context/unavailable.ts";
import type { Clock, Random, Scheduled } from "../../../environment.ts";
import type { StoredOutage } from "../worker-registry.ts";
import { type OutageSubject, OutageWarnings } from "./outage-warnings.ts";
import { MAX_BACKOFF_MS, Probes } from "./probes.ts";
import { type ClaimControl, UNTHROTTLED } from "./throttle.ts";

/** This many different tasks, refused without a success in between, are an outage. */
const MAX_TOLERATED = 32;
const MAX_REMEMBERED = 10_000;
/** The first delay of a single task, and how long other workers get to take one that this worker passes over. */
const RECHECK_MS = 1_000;
const MAX_DELAY_MS = 30_000;
/** For this long after a task was wrong to blame the worker, other tasks are not believed at once. */
const DOUBT_MS = 60_000;
/** How long refusals of unknown scope may hold back their keys, whose later tasks may be the only ones that can succeed. */
const KEEP_ORDER_MS = 60_000;
/** A probe has succeeded once it has run twice as long as the last refusal took, within these bounds. */
const MIN_PROBE_MS = 1_000;
const MAX_PROBE_MS = 30_000;

export interface OutageOptions extends OutageSubject {
  readonly clock: Clock;
  readonly random: Random;
  /** Undefined for a topic or a broker, which keeps delivering. */
  readonly claims: ClaimControl | undefined;
  readonly report: { begin(cause: Refusal): StoredOutage; end(): void };
}

export interface Run {
  readonly messageId: string;
  /** Orders the beginnings of runs, refusals and outages. */
  readonly sequence: number;
  startedAt: number | null;
  verdict: Verdict | null;
}

/** What becomes of a refused task. */
export interface Verdict {
  /** Null if it returns to its place at once. */
  readonly delayMs: number | null;
  /** Whether the later tasks of its key wait for it. */
  readonly keepsSlot: boolean;
}

/** The first refusal of a task, or the beginning of an outage. */
interface Onset {
  readonly sequence: number;
  readonly at: number;
}

const IN_PLACE: Verdict = { delayMs: null, keepsSlot: true };

export class Outage {
  readonly #options: OutageOptions;
  readonly #warnings: OutageWarnings;
  readonly #firstRefusals = new Map<string, Onset>();
  /** The tasks that have been refused since the last success, apart from those that are known to be the cause. */
  readonly #streak = new Set<string>();
  #streakBeganAt = 0;
  /** For each limit key, until when a refused task lets the others pass. Keeping the place of another is then pointless. */
  readonly #unorderedUntil = new Map<string, number>();
  #sequence = 0;
  /** The sequence number of the latest run that has succeeded. */
  #succeeded = 0;
  #doubtsUntil = Number.NEGATIVE_INFINITY;
  #refusalMs = 0;
  #current: (Onset & { readonly probes: Probes }) | null = null;
  #stored: StoredOutage | undefined;
  #probe: { readonly run: Run; timer?: Scheduled } | null = null;
  #passedOver: { readonly ids: Set<string>; readonly timer: Scheduled } | null = null;
  #isClosed = false;

  constructor(options: OutageOptions) {
    this.#options = options;
    this.#warnings = new OutageWarnings(options.clock, options);
  }

  get isActive(): boolean {
    return this.#current !== null;
  }

  /** The delay for a message that the consumer would otherwise receive again at once. */
  get backoffMs(): number {
    return Math.max(RECHECK_MS, this.#current?.probes.backoffMs ?? 0);
  }

  /** Call `end` for each run, after any `succeed` or `refuse`. */
  begin(messageId: string): Run {
    const run = { messageId, sequence: ++this.#sequence, startedAt: null, verdict: null };
    if (this.#current?.probes.take() === true) this.#probe = { run };
    return run;
  }

  onHandlerStart(run: Run): void {
    const { clock } = this.#options;
    run.startedAt = clock.now();
    if (this.#probe?.run !== run) return;
    const probeMs = Math.min(MAX_PROBE_MS, Math.max(MIN_PROBE_MS, Math.ceil(2 * this.#refusalMs)));
    this.#probe.timer = clock.after(probeMs, () => this.succeed(run));
  }

  /** Records that the handler could work, even if its task has failed. */
  succeed(run: Run): void {
    if (run.verdict !== null) return;
    if (run.sequence > this.#succeeded) this.#succeeded = run.sequence;
    if (this.#firstRefusals.size > 0) this.#firstRefusals.delete(run.messageId);
    this.#recover(run);
  }

  /**
   * Stops the claims at once, if it must. Only the first refusal of a run counts.
   * @param name identifies the task in a warning
   * @param slotKey its limit key, if that has a concurrency limit
   */
  refuse(run: Run, refusal: Refusal, name: string, slotKey?: string): Verdict {
    run.verdict ??= this.#isClosed ? IN_PLACE : this.#judge(run, refusal, name, slotKey);
    if (run.verdict.delayMs === null) this.#options.claims?.recordReleased(run.messageId);
    this.end(run);
    return run.verdict;
  }

  /** Idempotent. */
  end(run: Run): void {
    if (this.#endProbe(run)) this.#current?.probes.next();
  }

  close(): void {
    this.#isClosed = true;
    this.#reset();
  }

  #judge(run: Run, refusal: Refusal, name: string, slotKey: string | undefined): Verdict {
    const { clock, claims } = this.#options;
    const { scope, retryAfterMs } = refusal;
    const now = clock.now();
    const earlier = this.#firstRefusals.get(run.messageId);
    const first = earlier ?? { sequence: ++this.#sequence, at: now };
    trim(this.#firstRefusals.set(run.messageId, first));
    const lastedMs = now - first.at;
    const backoffMs = Math.min(MAX_DELAY_MS, Math.max(RECHECK_MS, Math.ceil(lastedMs)));
    const heldKey = scope === "worker" ? slotKey : undefined;
    if (this.#current === null) this.#warnings.onItem(name, refusal.message, lastedMs, heldKey);
    if (scope === "task") {
      this.#recover(run);
      return { delayMs: retryAfterMs ?? backoffMs, keepsSlot: false };
    }
    const delayMs = Math.max(RECHECK_MS, retryAfterMs ?? backoffMs);
    if (this.#succeeded > first.sequence) {
      if (scope === "unknown") return this.#freeSlot(slotKey, delayMs);
      this.#doubtsUntil = now + DOUBT_MS;
      return { delayMs, keepsSlot: true };
    }
    if (this.#streak.size === 0) this.#streakBeganAt = now;
    trim(this.#streak.add(run.messageId));
    this.#refusalMs = now - (run.startedAt ?? now);
    const isAlone = claims?.isAlone() !== false;
    const isConfirmed = lastedMs >= RECHECK_MS / 2;
    const isBelieved = scope === "worker" && (isConfirmed || now >= this.#doubtsUntil);
    const blocksKey = scope === "unknown" && slotKey !== undefined;
    const isOverdue = blocksKey && now - this.#streakBeganAt >= KEEP_ORDER_MS;
    // Workers that all refuse a task withdraw one by one, and the last one frees its slot.
    if (this.#current !== null || isBelieved || this.#streak.size >= MAX_TOLERATED || (isOverdue && !isAlone)) {
      const heldMs = slotKey === undefined || isAlone ? 0 : this.#refusalMs + (refusal.minDelayMs ?? 0);
      this.#continueOutage(run, refusal, earlier !== undefined, heldMs);
      return isOverdue && isAlone ? this.#freeSlot(slotKey, Math.max(delayMs, MAX_DELAY_MS)) : IN_PLACE;
    }
    if (blocksKey && now < (this.#unorderedUntil.get(slotKey) ?? now)) return this.#freeSlot(slotKey, delayMs);
    if (isConfirmed && isAlone)
      return this.#succeeded > 0 || isOverdue ? this.#freeSlot(slotKey, delayMs) : { delayMs, keepsSlot: true };
    this.#passOver(run, Math.min(MAX_BACKOFF_MS, delayMs));
    return IN_PLACE;
  }

  #freeSlot(slotKey: string | undefined, delayMs: number): Verdict {
    if (slotKey !== undefined) trim(this.#unorderedUntil.set(slotKey, this.#options.clock.now() + delayMs));
    return { delayMs, keepsSlot: false };
  }

  #continueOutage(run: Run, refusal: Refusal, isRepeated: boolean, heldMs: number): void {
    const { clock, report } = this.#options;
    // The runs that were in flight when the outage began do not lengthen the backoff.
    if (this.#current !== null && !this.#endProbe(run)) return this.#current.probes.onOtherRefused(refusal);
    const isNew = this.#current === null;
    const { at, probes } = this.#current ?? this.#beginOutage();
    this.#stored = report.begin(refusal);
    probes.onRefused(refusal, isRepeated && !isNew, isRepeated || isNew ? 0 : heldMs);
    this.#warnings.onOutage(refusal.message, clock.now() - at);
  }

  #beginOutage(): Onset & { readonly probes: Probes } {
    const { clock, random, claims } = this.#options;
    this.#reset();
    const probes = new Probes({
      clock,
      random,
      isAlone: () => claims?.isAlone() !== false,
      refused: this.#streak,
      setThrottle: (throttle) => claims?.setThrottle({ ...throttle, outage: this.#stored }),
    });
    this.#current = { sequence: ++this.#sequence, at: clock.now(), probes };
    return this.#current;
  }

  /** Leaves a task to the other workers for up to `ms`, and keeps claiming. */
  #passOver({ messageId }: Run, ms: number): void {
    const { clock, claims } = this.#options;
    const onDue = (): void => {
      this.#passedOver = null;
      claims?.setThrottle(UNTHROTTLED);
    };
    this.#passedOver ??= { ids: new Set(), timer: clock.after(ms, onDue) };
    claims?.setThrottle({ ...UNTHROTTLED, passedOver: this.#passedOver.ids.add(messageId) });
  }

  #recover({ sequence }: Run): void {
    const current = this.#current;
    if (current !== null && sequence < current.sequence) return;
    if (this.#streak.size > 0) this.#streak.clear();
    if (current === null) return;
    this.#reset();
    this.#options.claims?.setThrottle(UNTHROTTLED);
    this.#warnings.onRecovery(this.#options.clock.now() - current.at);
  }

  /** Returns false if `run` is not the probe. */
  #endProbe(run: Run): boolean {
    if (this.#probe?.run !== run) return false;
    this.#probe.timer?.cancel();
    this.#probe = null;
    return true;
  }

  #reset(): void {
    this.#current?.probes.close();
    this.#probe?.timer?.cancel();
    this.#passedOver?.timer.cancel();
    this.#current = this.#probe = this.#passedOver = null;
    this.#options.report.end();
  }
}

function trim(ids: Set<string> | Map<string, unknown>): void {
  if (ids.size > MAX_REMEMBERED) ids.delete(ids.keys().next().value ?? "");
}
