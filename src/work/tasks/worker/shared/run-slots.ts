/**
 * Lets a worker run other tasks while some wait out a step's backoff in memory (`steps.localBackoffMs`).
 *
 * There are `concurrency` slots. A run starts with one, and needs one to call a step's function. A run that only waits for
 * a backoff gives up its slot and is parked: the worker may take one more task. When it is due, it precedes new tasks.
 *
 * A run is also parked in a short wait, and while a replay that may have left its path gets time to reach a stored step.
 *
 * A new task may wait for a limiter that a parked run holds. To prevent that deadlock, a run that stays outside any step
 * loses its slot to a run that waits for one. It is not parked, so no further task starts in its place.
 */
import type { Scheduled } from "../../../../environment.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { RunSlot } from "../../run/run-parts.ts";
import type { StepRunner } from "../../run/steps/step-runner.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** Beyond either limit, a run still waits in memory, but the worker takes no task in its place. */
export const MAX_PARKED_RUNS = 1_000;
export const MAX_PARKED_BYTES: number = 64 * 2 ** 20;
const CHECK_MS = 1_000;
const STALLED_MS = 300_000;

export interface SlotUser {
  readonly steps: Pick<StepRunner, "scheduler" | "activity" | "leaveBackoff"> | null;
  pauseTimers(isPaused: boolean): void;
}

export interface WorkerSlot extends RunSlot {
  readonly task: { readonly storedBytes: number };
  isLent: boolean;
  /** Null until the handler starts. */
  user: SlotUser | null;
  /** Called when the run has ended. */
  leave(): void;
}

export interface RunSlotsParts {
  readonly typeContext: TaskTypeContext;
  readonly pool: { readonly concurrency: number };
  /** Whether the worker is draining or paused. */
  readonly isStopping: () => boolean;
  readonly onParkedChange: () => void;
}

export class RunSlots {
  readonly #parts: RunSlotsParts;
  /** With the number of results that each had got, if it was outside any step at the last check. */
  readonly #holders = new Map<WorkerSlot, number | null>();
  /** Oldest first. */
  readonly #waiters = new Map<WorkerSlot, PromiseWithResolvers<void>>();
  readonly #backingOff = new Set<WorkerSlot>();
  /** With their sizes. */
  readonly #parked = new Map<WorkerSlot, number>();
  #parkedBytes = 0;
  #stalledMs = 0;
  #timer: Scheduled | null = null;

  constructor(parts: RunSlotsParts) {
    this.#parts = parts;
  }

  /** How many tasks the worker may hold beyond its concurrency. */
  get parked(): number {
    return this.#parked.size;
  }

  /** Gives a new run its slot. One is free, because the worker's loops count every run that is not parked. */
  enter(task: { readonly storedBytes: number }): WorkerSlot {
    let hasWaited = false;
    const slot: WorkerSlot = {
      task,
      user: null,
      acquire: () => {
        const waiting = this.#acquire(slot);
        hasWaited ||= waiting !== undefined;
        return waiting;
      },
      setBackingOff: (isBackingOff) => (isBackingOff ? this.#beginBackoff(slot) : this.#endBackoff(slot)),
      // Runs that alternate at a limiter would otherwise wait for a check before each step.
      onOutsideSteps: () => {
        if (hasWaited && this.#waiters.size > 0) this.#release(slot);
      },
      lend: () => this.#lend(slot),
      endLoan: () => this.#unpark(slot),
      isLent: false,
      isAvailable: () => this.#isAvailable(slot),
      leave: () => {
        slot.user = null;
        this.#waiters.get(slot)?.resolve();
        this.#waiters.delete(slot);
        this.#endBackoff(slot);
        this.#unpark(slot);
        this.#release(slot);
      },
    };
    this.#holders.set(slot, null);
    return slot;
  }

  /** Gives the tasks that wait for a step's next attempt to other workers. */
  handOver(): void {
    for (const { user } of [...this.#backingOff, ...this.#waiters.keys()]) {
      if (user?.steps?.activity.hasBackedOff === true) user.steps.leaveBackoff();
    }
  }

  /** Gives the free slots to waiting runs. */
  grant(): void {
    for (const [slot, { resolve }] of this.#waiters) {
      if (this.#holders.size >= this.#parts.pool.concurrency) return;
      this.#waiters.delete(slot);
      this.#holders.set(slot, null);
      this.#stalledMs = 0;
      slot.user?.pauseTimers(false);
      resolve();
    }
    this.#stalledMs = 0;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #isAvailable(slot: WorkerSlot): boolean {
    return this.#holders.has(slot) || this.#holders.size < this.#parts.pool.concurrency;
  }

  #acquire(slot: WorkerSlot): Promise<void> | undefined {
    if (this.#isAvailable(slot)) {
      this.#holders.set(slot, null);
      return undefined;
    }
    const waiter = this.#waiters.get(slot) ?? Promise.withResolvers<void>();
    this.#waiters.set(slot, waiter);
    slot.user?.pauseTimers(true);
    this.#timer ??= this.#parts.typeContext.store.clock.after(CHECK_MS, this.#check);
    return waiter.promise;
  }

  #release(slot: WorkerSlot): void {
    this.#holders.delete(slot);
    this.grant();
  }

  #beginBackoff(slot: WorkerSlot): void {
    const { user } = slot;
    if (user === null) return;
    this.#backingOff.add(slot);
    user.pauseTimers(true);
    this.#release(slot);
    if (this.#parts.isStopping()) return user.steps?.leaveBackoff();
    if (this.#parked.size >= MAX_PARKED_RUNS || this.#parkedBytes >= MAX_PARKED_BYTES) {
      const problem =
        `${this.#parked.size} tasks with ${this.#parkedBytes} bytes wait for a step's next attempt in this worker, ` +
        "so further ones count toward its concurrency; " +
        "throw unavailable() during an outage, or lower steps.localBackoffMs";
      return this.#warn("parked runs", problem);
    }
    this.#park(slot, slot.task.storedBytes);
  }

  /** Loans leave half of each limit to backoffs. */
  #lend(slot: WorkerSlot): boolean {
    const bytes = slot.task.storedBytes;
    if (this.#parked.size >= MAX_PARKED_RUNS / 2 || this.#parkedBytes + bytes > MAX_PARKED_BYTES / 2) return false;
    this.#release(slot);
    this.#park(slot, bytes);
    return true;
  }

  #park(slot: WorkerSlot, bytes: number): void {
    this.#parkedBytes += bytes - (this.#parked.get(slot) ?? 0);
    this.#parked.set(slot, bytes);
    slot.isLent = true;
    this.#parts.onParkedChange();
  }

  #endBackoff(slot: WorkerSlot): void {
    if (!this.#backingOff.delete(slot)) return;
    slot.user?.pauseTimers(false);
    this.#unpark(slot);
  }

  #unpark(slot: WorkerSlot): void {
    this.#parkedBytes -= this.#parked.get(slot) ?? 0;
    slot.isLent = false;
    if (this.#parked.delete(slot)) this.#parts.onParkedChange();
  }

  readonly #check = (): void => {
    this.#timer = this.#parts.typeContext.store.clock.after(CHECK_MS, this.#check);
    this.#stalledMs += CHECK_MS;
    for (const [slot, idleRound] of Array.from(this.#holders)) {
      const { round = 0, isBusy = slot.user === null } = slot.user?.steps?.scheduler ?? {};
      this.#holders.set(slot, isBusy ? null : round);
      if (!isBusy && idleRound === round && this.#waiters.size > 0) this.#release(slot);
    }
    if (this.#stalledMs !== STALLED_MS) return;
    const problem =
      `a step has been due for ${STALLED_MS / 1_000} s, ` +
      `while the steps of other tasks use this worker's concurrency of ${this.#parts.pool.concurrency}. ` +
      "If they wait for a lock or limiter that is held around that step, acquire it inside the step's function. " +
      "Otherwise raise concurrency";
    this.#warn("due step", problem);
  };

  #warn(topic: string, problem: string): void {
    const { type, store } = this.#parts.typeContext;
    const message = `task ${JSON.stringify(type)}: ${problem}`;
    logOf(store.clock).warnOnce(message, "QUORATE_NO_PROGRESS", `${topic} in task ${type}`, { taskType: type });
  }
}
