/**
 * Hands the results of steps to the handler, ends its waits, and suspends it when it can do nothing else.
 *
 * Results are handed over one per event-loop iteration, in the order in which the steps first finished. Every run of the
 * handler therefore sees the same winner of a race, and numbers the repeated names of concurrent branches alike.
 *
 * The invariants of the fields hold between iterations of the event loop. `#assertInvariants` checks those that it can.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { PATHS, type Step } from "../format/steps/step-format.ts";
import { NEVER, needsMailbox } from "../format/task/record.ts";
import { type DeliveryWaits, postponed } from "./delivery-waits.ts";
import type { StepPromise } from "./guesses/step-promise.ts";
import type { StepLog } from "./log/step-log.ts";
import { endingsOf, MessageIndex, type OpenWait, overdueTimes, type WaitEnding } from "./log/waits.ts";
import type { Call, RunSlot } from "./run-parts.ts";

/** Timers follow the monotonic clock, so this bounds the effect of a change to the wall clock. */
const MAX_TIMER_MS = 60_000;
/** A step's backoff of up to this length is not worth a suspension. */
const SHORT_BACKOFF_MS = 1_000;
/** A step may depend on a result that its reservation holds back. */
const MAX_RESERVATION_MS = 60_000;
/** How long a sleep that a kept message had preceded waits for repeated steps. It may be their only time limit. */
const MAX_REPEAT_MS = 60_000;
/** How often a deferred retry checks whether its pause has ended, and when it is reported. */
const DEFERRED_CHECK_MS = 1_000;
const OVERDUE_MS = 60_000;

/**
 * A `local` backoff prevents a suspension, so that a limiter around its step gets its slot back. A `refused` step needs
 * another worker, so its task is suspended, but the handler's calls reject. A `suspending` one is worth a suspension
 * however short it is, and so is the delay of a step that has `snoozed`. A `locked` one is local under any limit,
 * because its handler holds a lock.
 */
export type Backoff = "local" | "locked" | "refused" | "suspending" | "snoozed";

export interface Wait extends OpenWait {
  readonly backoff?: Backoff | undefined;
  readonly call: Call;
  readonly end: (ending: WaitEnding) => void;
}

export interface SchedulerParts {
  readonly clock: Clock;
  readonly log: StepLog;
  readonly slot: RunSlot | undefined;
  readonly deliveries: Pick<DeliveryWaits, "review">;
  /** The due time at which another worker's clock has resumed the task, or 0. This worker's may be behind. */
  readonly resumedAt: number;
  /** See `StepHost`. */
  readonly timeoutMs: number;
  /** See `StepRunner`. */
  readonly isFinishing: () => boolean;
  readonly takesMessages: () => boolean;
  /** Whether no `Backoff` may end in this run, so that the task's next start applies its rates and pauses. */
  readonly defersRetries: () => boolean;
  readonly onOverdueRetry: (step: Step) => void;
  /** How long the handler must have been idle before it is suspended, in ms. */
  readonly suspensionDelayMs: () => number;
  /** Returns a write that must precede a suspension, if there is one. */
  readonly prepareSuspension: () => Promise<unknown> | null;
  /** See `StepHost`. */
  readonly stayMs: () => number;
  /** Lets the run wait with its claim. Returns false if it may not. */
  readonly stay: () => boolean;
  /** Called when the handler no longer awaits a wait. */
  readonly onMovedOn: () => void;
  /** Called before waits end. It may suspend the run instead. */
  readonly onEndings: (endings: readonly WaitEnding[]) => void;
  /**
   * @param isCertain whether the handler has begun one of the waits since its last result
   * @param isDue see `Suspension`
   */
  readonly onSuspend: (waits: readonly Step[], isCertain: boolean, isDue: boolean) => void;
  /** Called when no result can be handed over, before any wait ends. */
  readonly onDrained: (hasLiveWaits: () => boolean) => void;
  /** Called when no step, result or request is outstanding. */
  readonly onIdle: () => void;
  /** Called when the handler has begun to wait in its worker for nothing but a backoff and other waits. */
  readonly onLocalWait: (untilMs: number) => void;
  readonly onError: (error: unknown) => void;
}

interface Result {
  readonly position: number;
  /** Null while the result is being stored or decoded. */
  hand: (() => void) | null;
}

export class Scheduler {
  /** The number of results that were handed over. It only rises, also across a `restart`. */
  round = 0;
  /** False if the handler waits in its worker, as `checkWorkflow` needs. Only `suspendNow` then suspends. */
  maySuspend = true;
  /** Only `restart` replaces it, while the scheduler is stopped. */
  #parts: SchedulerParts;
  /** Each ends at most once, and leaves this set before it does. */
  readonly #waits = new Set<Wait>();
  /** The waits that the handler does not await, until it does. None is in `#waits`. */
  readonly #dormant = new Map<StepPromise<unknown>, Wait>();
  /** Sorted by position. Only the first is handed over, and only if no reservation precedes it. */
  readonly #results: Result[] = [];
  /** The positions of `reserve`. While there is one, only `suspendNow` suspends. */
  readonly #reserved = new Map<Call, number>();
  /** Set by the latest `reserve`, so that no reservation of a running scheduler lasts for ever. */
  #reservationTimer: Scheduled | null = null;
  /** See `admit`. Empty while stopped, and whenever no result could be handed over. */
  readonly #admissions: (() => void)[] = [];
  /** The unsettled promises of `track`. A result that cannot be handed over yet has one. */
  readonly #activities = new Set<Promise<unknown>>();
  /** Ends each activity's `pause`. An activity has at most one, so the handler is idle if the two sets have one size. */
  readonly #pauses = new Set<() => void>();
  /** The unsettled promises of `whileOpening`. No wait ends unless it is 0. */
  #opening = 0;
  /** An index of the log's mailbox as last read, or null until a wait needs one. */
  #messages: MessageIndex | null = null;
  /** Whether a call of `#advance` is queued. There is at most one. */
  #isScheduled = false;
  /** While it is set, no result is handed over, no wait ends, and no timer has an effect. */
  #isStopped = false;
  /** What the slot was last told. It is set only while the handler is idle. */
  #isBackingOff = false;
  /** Whether `onLocalWait` was called since the handler was last busy. */
  #hasReportedWait = false;
  /** See `SchedulerParts`, as of the last check of the waits. */
  #defersRetries = false;
  /** Whether a wait may be able to end that could not at the last check. Only that check clears it. */
  #hasChanged = false;
  /** The earliest due time that the last check has set `#timer` for, by the wall clock, or `NEVER`. */
  #nextDueAt = NEVER;
  /** When a suspension was first possible, by the monotonic clock. Null unless the handler has been idle since. */
  #idleSince: number | null = null;
  /** When the handler began to wait for its next result. Unlike `#idleSince`, no read of the mailbox changes it. */
  #waitingSince: number | null = null;
  /** Causes the next check of the waits. Each check cancels it, so at most one is pending. */
  #timer: Scheduled | null = null;
  /** The only read of the mailbox in flight, during which no wait ends. A failed one stays, and ends the attempt. */
  #reading: Promise<void> | null = null;
  /** Whether the mailbox has changed since the latest read began. */
  #hasNotice = false;
  /** Whether the waits have not seen the last read. They see it before the next, or a stream of notices would starve them. */
  #hasUnusedRead = false;
  /** When the last finished read of the mailbox began, by the wall clock. A receive that is due later needs another. */
  #readAt = 0;
  readonly #startedAt: number;

  constructor(parts: SchedulerParts) {
    this.#parts = parts;
    this.#startedAt = this.#now;
  }

  /** Keeps the task from being suspended until `activity` settles. */
  track(activity: Promise<unknown>): void {
    this.#hasReportedWait = false;
    const onSettled = (): void => {
      this.#activities.delete(activity);
      this.#schedule();
    };
    this.#idleSince = null;
    this.#setBackingOff(false);
    this.#activities.add(activity);
    activity.then(onSettled, onSettled);
  }

  /** Like `track`, for work whose failure ends the attempt. */
  perform(work: Promise<unknown>): void {
    this.track(work.catch(this.#parts.onError));
  }

  /**
   * Calls `finish`, which numbers the result of a step, once the waits have had the opportunity to end. They can end only
   * while no result is queued, so a loop of fast steps would otherwise starve them.
   */
  admit(finish: () => void): Promise<void> | void {
    if (this.#waits.size + this.#admissions.length === 0 || this.#isStopped) return finish();
    this.#schedule();
    // The inner promise turns an exception into a rejection.
    return new Promise((resolve) => this.#admissions.push(() => resolve(new Promise((done) => done(finish())))));
  }

  /** Queues a result. `preparing` resolves with the function that hands it to the handler. */
  deliver(position: number, preparing: Promise<() => void>): void {
    const result: Result = { position, hand: null };
    this.#results.splice(this.#results.findLastIndex((other) => other.position < position) + 1, 0, result);
    this.perform(preparing.then((hand) => (result.hand = hand)));
  }

  /**
   * Gives the coming result of `call` an earlier position. Until it is there, no later result is handed over, and the task is
   * not suspended. A sleep or receive that can end cancels the reservation, because it may be the step's time limit.
   */
  reserve(call: Call, position: number): void {
    const { clock, timeoutMs } = this.#parts;
    this.#reserved.set(call, position);
    this.#reservationTimer?.cancel();
    this.#reservationTimer = clock.after(Math.min(MAX_RESERVATION_MS, timeoutMs / 2), () => this.#dropReservations());
  }

  takeReserved(call: Call): number | undefined {
    const position = this.#reserved.get(call);
    if (this.#reserved.delete(call)) this.#onChange();
    return position;
  }

  #dropReservations(): void {
    for (const call of this.#reserved.keys()) this.takeReserved(call);
  }

  addWait(wait: Wait): void {
    this.#waits.add(wait);
    this.#onChange();
  }

  /**
   * Lets an activity wait until its step is due, no result is queued, and the step is not the loser of a race. The task
   * can be suspended meanwhile.
   */
  pause(step: Step, call: Call, backoff?: Backoff): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#pauses.delete(end);
        this.#setBackingOff(false);
        this.#idleSince = null;
        resolve();
      };
      this.#pauses.add(end);
      this.addWait({ step, call, end, backoff });
    });
  }

  isDue({ dueAt = NEVER }: Step): boolean {
    return dueAt <= this.#now;
  }

  endPauses(): void {
    for (const end of this.#pauses) end();
  }

  /** Ends no wait while a receive is being stored, because it may be in the same race and have an older message. */
  whileOpening(work: Promise<unknown>): void {
    const onSettled = (): void => {
      this.#opening -= 1;
      this.#onChange();
    };
    this.#opening += 1;
    work.then(onSettled, onSettled);
  }

  /** Checks again whether the handler is idle. */
  wake(): void {
    this.#schedule();
  }

  /** Reports that the handler has begun to wait for `promise`. */
  onInterest(promise: StepPromise<unknown>): void {
    const wait = this.#dormant.get(promise);
    if (wait === undefined) return this.#schedule();
    this.#dormant.delete(promise);
    this.addWait(wait);
  }

  /** Reports that the mailbox has changed. */
  notify(): void {
    this.#hasNotice = true;
    this.#onChange();
  }

  /** Resolves when the log has every message that was sent before this call. */
  async refreshMessages(name: string): Promise<void> {
    // A read in flight may have missed the latest message.
    await this.#reading;
    // A loop over a backlog must not read all of it for each message.
    const hasBacklog = this.#messageIndex.first(name) !== undefined;
    if (!hasBacklog || (await this.#parts.log.hasUnreadMessages())) await this.#readMailbox();
  }

  /** Reads the mailbox. Concurrent calls share a read. */
  #readMailbox(): Promise<void> {
    if (this.#reading !== null) return this.#reading;
    const startedAt = this.#now;
    this.#hasNotice = false;
    this.#reading = this.#parts.log.read(PATHS.mailbox).then(() => {
      this.#reading = null;
      this.#messages = null;
      this.#readAt = startedAt;
      this.#hasUnusedRead = true;
      this.#onChange();
    });
    return this.#reading;
  }

  /** Hands over no more results. */
  stop(): void {
    this.#isStopped = true;
    this.#reservationTimer?.cancel();
    this.#timer?.cancel();
    this.#admitAll();
  }

  /** Reverses `stop` for a cached run, whose log has just read the mailbox under the new claim. */
  restart({ slot, resumedAt }: Pick<SchedulerParts, "slot" | "resumedAt">, hasNotice: boolean): void {
    assert(this.#isStopped && this.#admissions.length === 0, "a scheduler is restarted while it runs");
    this.#parts = { ...this.#parts, slot, resumedAt };
    this.#isStopped = false;
    this.#hasNotice = hasNotice;
    this.#hasUnusedRead = false;
    this.#messages = null;
    this.#idleSince = this.#waitingSince = null;
    for (const wait of this.#waits) wait.call.settling?.forget();
    this.#onChange();
  }

  /** Whether nothing is outstanding but sleeps, receives and calls. */
  get hasOnlyWaits(): boolean {
    return this.#activities.size + this.#results.length === 0;
  }

  /** Whether no step, wait or result is outstanding, so that only the handler's own code can continue the run. */
  get isEmpty(): boolean {
    return this.#activities.size + this.#waits.size + this.#results.length === 0;
  }

  /** When the next wait is due, or null unless the handler has waits and nothing else is in flight. */
  get waitsUntil(): number | null {
    return this.isBusy || this.#isStopped || this.#waits.size === 0 ? null : this.#nextDueAt;
  }

  get isBusy(): boolean {
    return !this.#isIdle || this.#results.length > 0;
  }

  get hasRefusedStep(): boolean {
    return [...this.#waits].some(({ backoff }) => backoff === "refused");
  }

  #setBackingOff(isBackingOff: boolean): void {
    if (isBackingOff === this.#isBackingOff) return;
    this.#isBackingOff = isBackingOff;
    this.#parts.slot?.setBackingOff(isBackingOff);
  }

  get #isIdle(): boolean {
    return this.#activities.size === this.#pauses.size;
  }

  get #now(): number {
    return Math.max(this.#parts.clock.wallClock(), this.#parts.resumedAt);
  }

  get #messageIndex(): MessageIndex {
    this.#messages ??= new MessageIndex(this.#parts.log);
    return this.#messages;
  }

  readonly #onChange = (): void => {
    this.#hasChanged = true;
    this.#schedule();
  };

  #schedule(): void {
    if (this.#isScheduled || this.#isStopped) return;
    this.#isScheduled = true;
    this.#parts.clock.soon(() => {
      this.#isScheduled = false;
      try {
        if (!this.#isStopped) this.#advance();
      } catch (error) {
        this.#parts.onError(error);
      }
    });
  }

  #admitAll(): void {
    for (const finish of this.#admissions.splice(0)) finish();
  }

  #assertInvariants(): void {
    assert(this.#pauses.size <= this.#activities.size, "a pause has no activity");
    assert(this.#isIdle || !this.#isBackingOff, "a busy run has given up its slot for a backoff");
    assert(this.#isIdle || this.#idleSince === null, "a busy run counts as idle");
    const [first, second] = this.#results;
    assert(!first || !second || first.position <= second.position, "the results are out of order");
  }

  #advance(): void {
    this.#assertInvariants();
    const [next] = this.#results;
    if (next === undefined || next.position > this.#firstReserved) {
      this.#parts.onDrained(() => [...this.#waits].some((wait) => this.#isLive(wait)));
      if (this.#isIdle) this.#parts.onIdle();
      const isDue = this.#hasChanged || this.#isIdle || this.#nextDueAt <= this.#now;
      if (this.#reading === null && this.#opening === 0 && !this.#isStopped && isDue) this.#checkWaits();
      this.#admitAll();
      if (this.#isIdle && this.#waits.size === 0) this.#parts.slot?.onOutsideSteps();
    } else if (next.hand !== null) {
      this.#results.shift();
      this.round += 1;
      this.#waitingSince = null;
      next.hand();
      this.#schedule();
    }
  }

  get #firstReserved(): number {
    let first = Number.POSITIVE_INFINITY;
    for (const [call, position] of this.#reserved) {
      // The loser of a race is not run again.
      if (call.promise.hasLost) this.#reserved.delete(call);
      else first = Math.min(first, position);
    }
    return first;
  }

  #checkWaits(): void {
    for (const wait of this.#waits) {
      if (this.#isLive(wait)) continue;
      this.#waits.delete(wait);
      this.#dormant.set(wait.call.promise, wait);
      wait.call.settling?.forget();
      this.#parts.onMovedOn();
    }
    this.#timer?.cancel();
    const isReadFresh = this.#hasUnusedRead;
    this.#hasUnusedRead = false;
    this.#hasChanged = false;
    this.#nextDueAt = NEVER;
    // A result that is held back may decide that another wait has lost a race.
    const isHeld = ({ call }: Wait): boolean => this.#reserved.size > 0 && !this.#reserved.has(call);
    let waits = [...this.#waits].filter(
      (wait) => !isHeld(wait) || wait.step.kind === "sleep" || wait.step.kind === "receive",
    );
    // A suspension would lose the reservations.
    this.#defersRetries =
      waits.length > 0 && this.maySuspend && this.#reserved.size === 0 && this.#parts.defersRetries();
    const staysLocal = waits.some(
      ({ backoff }) => backoff === "locked" || (backoff === "local" && !this.#defersRetries),
    );
    if (!staysLocal) this.#setBackingOff(false);
    if (waits.length === 0) return;
    const { log } = this.#parts;
    const [now, isIdle] = [this.#now, this.#isIdle];
    const isStale = (this.#hasNotice && !isReadFresh) || log.seenRevision === null;
    const needsRead = ({ step: { kind, dueAt = NEVER } }: Wait): boolean =>
      needsMailbox({ kind }) && (isStale || (dueAt <= now && dueAt > this.#readAt));
    if (waits.some(needsRead)) return this.perform(this.#readMailbox());
    const overdue = overdueTimes(waits, now);
    if (waits.some((wait) => this.#startMessageCheck(wait, overdue)) || this.#startGroupChecks(waits, now, overdue)) {
      this.#hasUnusedRead = isReadFresh;
      return;
    }
    const possible = endingsOf(
      waits.filter((wait) => (wait.step.kind === "sleep" ? this.#dueAtOf(wait.step) <= now : !this.#isDeferred(wait))),
      log,
      this.#messageIndex,
      { now, readAt: this.#readAt, overdue },
    );
    const { endings, check, checkAt } = this.#parts.deliveries.review(waits, possible, now);
    if (check !== undefined) {
      this.#hasUnusedRead = isReadFresh;
      return this.#checkDeliveries(check);
    }
    if (checkAt !== undefined) waits = postponed(waits, checkAt);
    if (endings.some(([wait]) => isHeld(wait))) return this.#dropReservations();
    if (endings.length > 0) this.#parts.onEndings(endings.map(([, ending]) => ending));
    if (this.#isStopped) return;
    for (const [wait, ending] of endings) {
      const wasOpen = this.#waits.delete(wait);
      assert(wasOpen, "a wait ends twice, or while it is dormant");
      this.#hasReportedWait = false;
      wait.end(ending);
    }
    if (endings.length > 0 || (this.#hasNotice && isReadFresh)) this.#onChange();
    else if (isIdle && staysLocal) {
      this.#checkAgain(waits, Number.POSITIVE_INFINITY);
      this.#setBackingOff(true);
      this.#reportLocalWait(waits);
    } else if (isIdle && this.maySuspend && this.#isWorthSuspending(waits, now)) this.#suspend(waits);
    else {
      this.#checkAgain(waits, Number.POSITIVE_INFINITY);
      if (isIdle) this.#reportLocalWait(waits);
    }
  }

  /** A handler that awaits none of its calls is doing something else. */
  #reportLocalWait(waits: readonly Wait[]): void {
    if (this.#hasReportedWait || !waits.some(({ step }) => step.kind === "step")) return;
    if (!this.#isAwaiting(waits)) return;
    this.#hasReportedWait = true;
    this.#parts.onLocalWait(this.#nextDueAt);
  }

  #isAwaiting(waits: readonly Wait[]): boolean {
    return this.#parts.isFinishing() || waits.some(({ call }) => call.promise.isAwaited);
  }

  #checkDeliveries(check: () => Promise<boolean>): void {
    const checking = check().then(async (isStale) => {
      if (!isStale || this.#isStopped) return;
      // A read in flight may have missed the delivery.
      await this.#reading;
      await this.#readMailbox();
    });
    this.whileOpening(checking);
    this.perform(checking);
  }

  /** Returns whether the wait's next message needs a check. No wait ends meanwhile, so a slow schema decides no race. */
  #startMessageCheck({ step, call: { checkMessage } }: Wait, overdue: readonly number[]): boolean {
    if (checkMessage === undefined) return false;
    const path = this.#messageIndex.first(step.name, step.firstMessage, overdue);
    const checking = path === undefined ? null : checkMessage(step, path);
    if (checking === null) return false;
    this.whileOpening(checking);
    this.perform(checking);
    return true;
  }

  /** Returns whether a group must be read. No wait ends meanwhile. */
  #startGroupChecks(waits: readonly Wait[], now: number, overdue: readonly number[]): boolean {
    const checks = waits.flatMap(({ call }) => call.settling?.check(now, overdue) ?? []);
    for (const checking of checks) {
      this.whileOpening(checking);
      this.perform(checking);
    }
    return checks.length > 0;
  }

  /** After a rewind, a branch that had won against a sleep may have to repeat steps around its message. */
  #dueAtOf({ dueAt = NEVER, afterMessage }: Step): number {
    if (afterMessage === undefined) return dueAt;
    // A step pauses once more after its start is stored.
    const isStarting = (wait: Wait): boolean =>
      wait.step.kind === "step" && this.isDue(wait.step) && !this.#isDeferred(wait);
    const isRepeating = !this.#isIdle || [...this.#waits].some(isStarting);
    return isRepeating ? Math.max(dueAt, this.#startedAt + MAX_REPEAT_MS) : dueAt;
  }

  #isDeferred({ backoff }: Wait): boolean {
    return this.#defersRetries && backoff !== undefined && backoff !== "locked";
  }

  #isLive({ step: { kind }, call }: Wait): boolean {
    const { promise } = call;
    if (kind === "step" || this.#reserved.has(call)) return !promise.hasLost;
    return promise.isAwaited && (kind !== "receive" || this.#parts.takesMessages());
  }

  #isWorthSuspending(waits: readonly Wait[], now: number): boolean {
    if (this.#reserved.size > 0) return false;
    const shortMs = Math.min(SHORT_BACKOFF_MS, this.#parts.timeoutMs / 2);
    const isShort = ({ step: { kind, dueAt = NEVER }, backoff }: Wait): boolean =>
      kind === "step" && backoff !== "suspending" && backoff !== "snoozed" && dueAt - now <= shortMs;
    if (waits.some((wait) => isShort(wait) && !this.#isDeferred(wait))) return false;
    return this.#isAwaiting(waits);
  }

  #suspend(waits: readonly Wait[]): void {
    const { clock, suspensionDelayMs, prepareSuspension, stay } = this.#parts;
    assert(this.#results.length + this.#reserved.size === 0, "a suspension would lose a result or a reservation");
    this.#idleSince ??= clock.now();
    const delayMs = suspensionDelayMs();
    const remainingMs = this.#idleSince - clock.now() + delayMs;
    if (remainingMs > 0) return this.#checkAgain(waits, remainingMs);
    const preparing = prepareSuspension();
    if (preparing !== null) return this.perform(preparing);
    const stayMs = delayMs > 0 ? 0 : this.#stayMsFor(waits);
    if (stayMs > 0 && stay()) return this.#checkAgain(waits, stayMs);
    this.#onSuspend(waits, false);
    // The runner may decline, while steps have attempts left.
    if (!this.#isStopped) this.#checkAgain(waits, Number.POSITIVE_INFINITY);
  }

  /** Returns for how much longer the run may wait with its claim, or 0 if no wait can end in that time. */
  #stayMsFor(waits: readonly Wait[]): number {
    const now = this.#parts.clock.now();
    const leftMs = (this.#waitingSince ??= now) + this.#parts.stayMs() - now;
    const mayEnd = ({ step, call }: Wait): boolean =>
      (needsMailbox(step) ? (call.notBefore ?? 0) : (step.dueAt ?? NEVER)) <= this.#now + leftMs;
    return leftMs > 0 && waits.some(mayEnd) ? leftMs : 0;
  }

  /** Suspends a run that waits with its claim. The suspension cannot notice an arrival that the log has read already. */
  suspendNow(isDue: boolean): void {
    this.#onSuspend([...this.#waits], isDue || this.#hasUnusedRead || this.isBusy);
  }

  #onSuspend(waits: readonly Wait[], isDue: boolean): void {
    const isCertain = waits.some(({ call }) => call.round === this.round);
    this.#parts.onSuspend(
      waits.map(({ step }) => step),
      isCertain,
      isDue,
    );
  }

  /** Sets the timer for the next due wait, or for `withinMs` if that is sooner. */
  #checkAgain(waits: readonly Wait[], withinMs: number): void {
    const now = this.#now;
    for (const wait of waits) {
      const { step } = wait;
      let dueAt = this.#dueAtOf(step);
      if (this.#isDeferred(wait) && dueAt <= now) {
        if (now - dueAt >= OVERDUE_MS) this.#parts.onOverdueRetry(step);
        dueAt = now + DEFERRED_CHECK_MS;
      }
      // A receive that was due before the last read is overtaken, and has a message that it cannot take yet.
      if (!needsMailbox(step) || dueAt > this.#readAt) this.#nextDueAt = Math.min(this.#nextDueAt, dueAt);
    }
    if (this.#nextDueAt === NEVER && withinMs === Number.POSITIVE_INFINITY) return;
    const delayMs = Math.max(0, Math.min(MAX_TIMER_MS, this.#nextDueAt - now, withinMs));
    this.#timer = this.#parts.clock.after(delayMs, this.#onChange);
  }
}
