/**
 * Repairs a suspension that came too early. Work outside steps is invisible, so a handler that does some while a wait
 * counts as awaited is suspended, and might never be resumed. The usual cause is a wait in an async function that has
 * lost a race.
 *
 * If the suspended handler continues, its task is resumed with a stored delay. A run that has made the same number of
 * calls then stays on its worker for that long, which lets the work finish.
 *
 * A suspension aborts the signal, and a library that was given it ends the handler too, at once or much later. So the
 * warning comes from the run that stays: its signal is not aborted, and only work outside steps can make it continue.
 */

import { putOp } from "../../../../client/kv/requests.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { warnIfLasting } from "../../../handlers/retried-errors.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import { afterReactions } from "../guesses/race-inference.ts";
import type { StepLog } from "../log/step-log.ts";
import type { StepRunnerParts } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";

const MIN_DELAY_MS = 10_000;
const MAX_DELAY_MS = 300_000;

export interface SuspensionPoint {
  /** How many steps of all kinds the handler has called in this run. */
  readonly calls: number;
  /** See `SchedulerParts.onSuspend`. */
  readonly isCertain: boolean;
  /** The shortest timeout of an attempt, in ms. */
  readonly timeoutMs: number;
}

export class LateWork {
  readonly #parts: StepRunnerParts;
  readonly #scheduler: Pick<Scheduler, "round" | "isBusy">;
  readonly #isClosed: () => boolean;
  #onWork: (() => void) | null = null;
  /** Whether the handler may be reacting to the abort of its signal. */
  #isAborting = false;

  constructor(parts: StepRunnerParts, scheduler: Pick<Scheduler, "round" | "isBusy">, isClosed: () => boolean) {
    this.#parts = parts;
    this.#scheduler = scheduler;
    this.#isClosed = isClosed;
  }

  /** Reports a call, return or throw of the handler. */
  onWork(): void {
    this.#onWork?.();
  }

  /** Returns how long an idle handler stays on its worker, in ms, and warns if it continues by itself in that time. */
  delaySuspension(calls: number): number {
    const scheduler = this.#scheduler;
    const [delayMs, idleRound] = [suspensionDelayMs(this.#parts.log, calls), scheduler.round];
    if (delayMs === 0) return 0;
    this.#onWork = () => {
      if (!this.#isClosed() && !scheduler.isBusy && scheduler.round === idleRound) warnOutsideStep(this.#parts);
    };
    return delayMs;
  }

  /** Call this just before a suspension. */
  watch(point: SuspensionPoint): void {
    this.#onWork = watchSuspension(this.#parts, point, () => this.#isAborting);
    this.onAbort();
  }

  /** Call this just before the signal is aborted. For a cached run, that is at its eviction. */
  onAbort(): void {
    this.#isAborting = true;
    void afterReactions().then(() => (this.#isAborting = false));
  }

  /** Called if the handler is meant to continue. */
  ignore(): void {
    this.#onWork = null;
  }
}

function warnOutsideStep({ typeContext: { store, type } }: StepRunnerParts): void {
  logOf(store.clock).warnOnce(
    `task ${JSON.stringify(type)}: its handler continued after the task was suspended, so it runs again and ` +
      "repeats that work; put all work that overlaps a wait into task.step(), and race waits with task.race()",
    "QUORATE_WORK_OUTSIDE_STEP",
  );
}

function suspensionDelayMs(log: StepLog, calls: number): number {
  return Number(log.data.get(PATHS.delay(log.run, calls)) ?? 0);
}

/** Returns the function that reports a call, return or throw of the handler. */
function watchSuspension(
  run: StepRunnerParts,
  { calls, isCertain, timeoutMs }: SuspensionPoint,
  isReacting: () => boolean,
): () => void {
  const { store, type } = run.typeContext;
  const { clock } = store;
  const [suspendedAt, usedDelayMs] = [clock.now(), suspensionDelayMs(run.log, calls)];
  let isReported = false;
  return () => {
    if (isReported) return;
    isReported = true;
    const isAborting = isReacting();
    // The handler has reacted to its signal. That may have interrupted work, or only ended a listener.
    if (isAborting && (isCertain || usedDelayMs > 0)) return;
    const workMs = usedDelayMs + clock.now() - suspendedAt;
    const delayMs = isAborting
      ? Math.min(MIN_DELAY_MS, timeoutMs / 2)
      : Math.min(MAX_DELAY_MS, Math.max(MIN_DELAY_MS, 2 * workMs));
    // The next run is the last that stays, and the work may outlast it.
    if (delayMs === MAX_DELAY_MS) warnOutsideStep(run);
    if (delayMs <= usedDelayMs) return;
    resume(run, calls, Math.ceil(delayMs)).catch((error: unknown) =>
      warnIfLasting(clock, `task type ${JSON.stringify(type)}`, "resume a task that was suspended too early", error),
    );
  };
}

/** The write needs no condition: if the task has finished, its notice makes a worker delete it. */
async function resume({ typeContext, delivery, log }: StepRunnerParts, calls: number, delayMs: number): Promise<void> {
  const { store, keys } = typeContext;
  const { signal, value } = delivery;
  // The suspension deletes earlier notices.
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
  const success = [
    putOp(keys.steps(value.id) + PATHS.delay(log.run, calls), String(delayMs)),
    putOp(keys.resumeNotice(value.id), ""),
  ];
  using ctx = clusterContext(store);
  await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
}
