/**
 * Gives a replay time to reach a stored step, because its handler may be awaiting a timer or a
 * limiter. Time decides only when the task gives up its worker, and never whether a step starts.
 *
 * Other tasks come first. The run lends its slot meanwhile. If it cannot, and the type's last replay has waited in vain,
 * it is hurried: it gets only the time that its handler has proved to need.
 */
import type { Scheduled } from "../../../../environment.ts";
import type { Step } from "../../format/steps/step-format.ts";
import type { StepRunnerParts } from "../run-parts.ts";

/** Short, because a task whose path has changed stays in its worker for this long at every check. */
const MIN_GRACE_MS = 5_000;
const HURRIED_GRACE_MS = 10;
/** Replays are hurried for this many times as long as one has waited in vain. */
const HURRY_FACTOR = 3;
const MAX_GRACE_MS = 600_000;
/** For how long a slow replay repeats the durations of its steps. */
const MAX_SLOW_MS = 60_000;
const MAX_LATE_TASKS = 10_000;

export class PacedReplay {
  readonly #parts: StepRunnerParts;
  readonly #timeoutMs: number;
  readonly #blockWaits: (until: Promise<void>) => void;
  readonly #lateMs: number | undefined;
  readonly #startedAt: number;
  readonly #delays = new Set<Scheduled>();
  #grace: { readonly timer: Scheduled; readonly unblock: () => void } | null = null;
  #missed: { readonly step: Step; readonly at: number } | null = null;
  #pauses: ReadonlyMap<number, number> | null = null;

  /** @param blockWaits keeps waits from ending, and the task from being suspended */
  constructor(parts: StepRunnerParts, timeoutMs: number, blockWaits: (until: Promise<void>) => void) {
    this.#parts = parts;
    this.#timeoutMs = timeoutMs;
    this.#blockWaits = blockWaits;
    this.#lateMs = parts.typeContext.state.lateReplays.get(parts.delivery.value.id);
    this.#startedAt = this.#now;
  }

  /** Calls `giveUp` unless the handler calls a stored step in time. */
  expect(missing: Step, giveUp: () => void): void {
    if (this.#grace !== null) return;
    const { typeContext, slot, holdsLimitSlot, log } = this.#parts;
    const { state } = typeContext;
    const { clock, random } = typeContext.store;
    const delaysOthers = slot?.lend() !== true || holdsLimitSlot?.() === true;
    const isHurried = delaysOthers && this.#now < state.hurriedUntil;
    this.#pauses ??= pausesOf(log.loaded);
    const baseMs = isHurried ? HURRIED_GRACE_MS : MIN_GRACE_MS + 2 * (this.#pauses.get(missing.started) ?? 0);
    const neededMs = baseMs + 2 * (this.#lateMs ?? 0);
    // Two replays can each hold a limiter's slot that the other needs, so they must not give up together.
    const graceMs = Math.min(neededMs, MAX_GRACE_MS, this.#timeoutMs / 2.5) * (1 + random.uint32() / 2 ** 34);
    const onExpired = (): void => {
      const until = this.#now + HURRY_FACTOR * graceMs;
      if (!isHurried) state.hurriedUntil = Math.max(until, state.hurriedUntil);
      giveUp();
    };
    this.#blockWaits(new Promise((unblock) => (this.#grace = { timer: clock.after(graceMs, onExpired), unblock })));
  }

  endGrace(): void {
    if (this.#grace === null) return;
    this.#parts.slot?.endLoan();
    this.#grace.timer.cancel();
    this.#grace.unblock();
    this.#grace = null;
  }

  close(): void {
    for (const timer of this.#delays) timer.cancel();
  }

  onMissed(step: Step): void {
    this.#missed = { step, at: this.#now };
  }

  /** Reports a call after the end of the run. If it is the missing one, the task's next replay here gets more time. */
  onLateCall(name: string): void {
    if (this.#missed?.step.name !== name) return;
    const { typeContext, delivery } = this.#parts;
    const tasks = typeContext.state.lateReplays;
    tasks.set(delivery.value.id, (this.#lateMs ?? 0) + this.#now - this.#missed.at);
    if (tasks.size > MAX_LATE_TASKS) tasks.delete(tasks.keys().next().value ?? "");
    this.#missed = null;
  }

  /**
   * Delays a stored result by its step's duration, if the last replay ended too early. An immediate result lets a branch
   * overtake a paced one, and then end the handler or take the limiter's last slot.
   */
  delayOf({ kind, startedAt, finishedAt = startedAt }: Step): Promise<void> | undefined {
    if (this.#lateMs === undefined || kind !== "step") return undefined;
    const leftMs = this.#startedAt + Math.min(MAX_SLOW_MS, this.#timeoutMs / 4) - this.#now;
    const delayMs = Math.min(finishedAt - startedAt, leftMs);
    if (delayMs <= 0) return undefined;
    return new Promise((resolve) => this.#delays.add(this.#parts.typeContext.store.clock.after(delayMs, resolve)));
  }

  get #now(): number {
    return this.#parts.typeContext.store.clock.now();
  }
}

/** Returns the time between each start or finish and the one before it, by position. */
function pausesOf(steps: readonly Step[]): ReadonlyMap<number, number> {
  const events = steps
    .flatMap(({ started, startedAt, finished, finishedAt = startedAt }) => [
      { position: started, at: startedAt },
      ...(finished === undefined ? [] : [{ position: finished, at: finishedAt }]),
    ])
    .sort((a, b) => a.position - b.position);
  return new Map(events.map(({ position, at }, n) => [position, Math.max(0, at - (events[n - 1]?.at ?? at))]));
}
