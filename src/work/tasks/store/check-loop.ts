/**
 * Runs a worker's background checks. Checks with the same name run one at a time, and notifications that arrive during
 * a check cause one more. A failed check is repeated with backoff, and a lasting failure is reported as a warning.
 */

import { Backoff } from "../../../client/connection/backoff.ts";
import { progressOf } from "../../../client/connection/progress-monitor.ts";
import { isReportedByStore } from "../../../client/connection/remote/stall-reporter.ts";
import { reasonOf } from "../../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { clientClosed } from "../../../client/session/errors.ts";
import type { Scheduled } from "../../../environment.ts";
import { BACKGROUND } from "../../../shared/arguments/background.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { isPermanentError } from "../format/errors.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Resolves with true if the check should run again. */
export type Check = (name: string, ctx: OperationContext) => Promise<boolean>;

type Repetition = { readonly startsNow?: boolean; readonly unchangedMs?: number };

const WARN_AFTER_MS = 10_000;
/** Bounds the memory and the requests in flight when thousands of names need a check at once. */
const MAX_CONCURRENT_CHECKS = 256;

export class CheckLoop {
  readonly #typeContext: TaskTypeContext;
  readonly #action: string;
  readonly #check: Check;
  /** Whether no task waits for the checks. */
  readonly #isBackground: boolean;
  /** One for each runner. An idle loop has nothing to abort. */
  readonly #contexts: OperationContext[] = [];
  #isClosed = false;
  /** The running and queued checks. The value is true if the check must run (again). */
  readonly #pending = new Map<string, boolean>();
  /** A FIFO queue of names: `#next` holds the oldest ones, in reverse order. */
  #queued: string[] = [];
  #next: string[] = [];
  #timer: Scheduled | undefined;

  /** @param action completes the warning "its worker cannot ..." */
  constructor(
    typeContext: TaskTypeContext,
    action: string,
    check: Check,
    { isBackground = false }: { readonly isBackground?: boolean } = {},
  ) {
    this.#isBackground = isBackground;
    this.#typeContext = typeContext;
    this.#action = action;
    this.#check = check;
  }

  notify(name: string): void {
    if (this.#isClosed) return;
    const isPending = this.#pending.has(name);
    this.#pending.set(name, true);
    if (isPending) return;
    this.#queued.push(name);
    if (this.#contexts.length < MAX_CONCURRENT_CHECKS) void outsideTrace(() => this.#run());
  }

  get isScheduled(): boolean {
    return this.#timer !== undefined;
  }

  /** Replaces the loop's one timer, which `close` cancels. @param unchangedMs see `Scheduled.deferrable` */
  after(ms: number, onDue: () => void = () => this.notify(""), unchangedMs: number = ms): void {
    this.unschedule();
    if (this.#isClosed) return;
    this.#timer = this.#typeContext.store.clock.after(ms, () => {
      this.#timer = undefined;
      onDue();
    });
    this.#timer.deferrable?.({ unchangedMs });
  }

  /** Runs the check every `ms`, if `isOwnDuty` then says that it is up to this worker. */
  every(ms: number, isOwnDuty: () => boolean, { startsNow, unchangedMs = ms }: Repetition = {}): void {
    if (startsNow && isOwnDuty()) this.notify("");
    this.after(ms, () => this.every(ms, isOwnDuty, { startsNow: true, unchangedMs }), unchangedMs);
  }

  unschedule(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.unschedule();
    for (const ctx of this.#contexts) ctx.cancel(clientClosed());
  }

  /** Reports, once for each advice, that the worker cannot do this loop's work. */
  warn(error: unknown, advice = "fix the cause and restart the worker"): void {
    if (hasCode(error, "CLOSED")) return;
    if (isReportedByStore(error) && progressOf(this.#typeContext.store) !== undefined) return;
    const subject = `task ${JSON.stringify(this.#typeContext.type)}: its worker cannot ${this.#action}`;
    logOf(this.#typeContext.store.clock).warnOnce(
      `${subject}: ${reasonOf(error)}; ${advice}`,
      "QUORATE_WORKER_STALLED",
      `${subject} ${advice}`,
    );
  }

  async #run(): Promise<void> {
    using ctx = new OperationContext(this.#typeContext.store.clock, { [BACKGROUND]: this.#isBackground });
    this.#contexts.push(ctx);
    for (let name = this.#dequeue(); name !== undefined && !ctx.isDone; name = this.#dequeue()) {
      const isAgain = await this.#checkWithRetries(name, ctx);
      if (isAgain || this.#pending.get(name) === true) this.#queued.push(name);
      else this.#pending.delete(name);
    }
    this.#contexts.splice(this.#contexts.indexOf(ctx), 1);
  }

  #dequeue(): string | undefined {
    if (this.#next.length === 0) [this.#next, this.#queued] = [this.#queued.reverse(), this.#next];
    return this.#next.pop();
  }

  async #checkWithRetries(name: string, ctx: OperationContext): Promise<boolean> {
    const { clock, random } = this.#typeContext.store;
    const backoff = new Backoff(random, 50, 5_000);
    const startedAt = clock.now();
    while (!ctx.isDone) {
      this.#pending.set(name, false);
      try {
        return await this.#check(name, ctx);
      } catch (error) {
        if (ctx.isDone) break;
        if (isPermanentError(error)) {
          this.warn(error);
          break;
        }
        if (clock.now() - startedAt >= WARN_AFTER_MS) this.warn(error, "it keeps retrying");
        await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
    return false;
  }
}
