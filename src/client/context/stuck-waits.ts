/**
 * Reports waits that cannot end. A call registers its wait with a function that looks for a cause. A cause that
 * persists is reported once, as a warning. The wait itself is never affected.
 *
 * A client has one timer for all its waits. Each tick checks at most one wait of each group, in rotation, so the number
 * of requests does not grow with the number of waits.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { WarningCode } from "../../shared/arguments/warning-codes.ts";
import type { BackgroundHost } from "./background.ts";
import { hasCode, OperationContext } from "./operation-context.ts";

export interface WaitCause {
  readonly code: WarningCode;
  /** What blocks the wait, such as `task type "mail"`. Each code and subject is reported once. */
  readonly subject: string;
  /** Names the wait, the cause and the remedy. */
  readonly message: string;
  /** How long the cause must persist. The default outlasts the restart of a worker. */
  readonly confirmMs?: number;
}

/** Returns why a wait cannot end, or null if it may. */
export type Diagnose = (ctx: OperationContext) => Promise<WaitCause | null> | WaitCause | null;

export type WaitHost = Pick<BackgroundHost, "clock" | "state">;

interface Wait {
  readonly host: WaitHost;
  readonly group: string;
  readonly diagnose: Diagnose;
  dueAt: number;
  intervalMs: number;
  /** The code and subject that the last check found. */
  suspected: string | null;
}

const TICK_MS = 5_000;
const CHECK_MS = 10_000;
const MAX_INTERVAL_MS = 600_000;
const MAX_CHECKS_PER_TICK = 16;

const monitors = new WeakMap<Clock, WaitMonitor>();

/**
 * Monitors a wait until the result is disposed.
 * @param group the same for waits that probably share a cause
 * @param expectedMs how long the wait is known to last, which postpones the first check
 */
export function monitorWait(host: WaitHost, group: string, diagnose: Diagnose, expectedMs = 0): Disposable {
  const { clock } = host;
  const monitor = monitors.get(clock) ?? new WaitMonitor(clock);
  monitors.set(clock, monitor);
  const dueAt = clock.now() + expectedMs + CHECK_MS;
  const wait: Wait = { host, group, diagnose, dueAt, intervalMs: CHECK_MS, suspected: null };
  monitor.add(wait);
  return { [Symbol.dispose]: () => monitor.remove(wait) };
}

class WaitMonitor {
  readonly #clock: Clock;
  /** In the order in which they are checked. */
  readonly #waits = new Set<Wait>();
  #timer: Scheduled | null = null;
  /** The latest time to which the test cluster may postpone the timer. */
  #tickBy = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(wait: Wait): void {
    this.#waits.add(wait);
    if (this.#timer === null || (this.#timer.deferrable && wait.dueAt < this.#tickBy)) this.#schedule(wait.dueAt);
  }

  remove(wait: Wait): void {
    if (!this.#waits.delete(wait) || this.#waits.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #schedule(tickBy: number): void {
    this.#timer?.cancel();
    this.#tickBy = tickBy;
    this.#timer = this.#clock.after(TICK_MS, () => this.#tick());
    this.#timer.deferrable?.({ withinMs: Math.max(TICK_MS, tickBy - this.#clock.now()) });
  }

  #tick(): void {
    const now = this.#clock.now();
    const due = new Map<string, Wait>();
    let tickBy = Number.POSITIVE_INFINITY;
    for (const wait of this.#waits) {
      if (wait.host.state?.is === "closed") this.remove(wait);
      else if (wait.dueAt <= now && due.size < MAX_CHECKS_PER_TICK && !due.has(wait.group)) due.set(wait.group, wait);
      if (wait.intervalMs === CHECK_MS || wait.suspected !== null) tickBy = Math.min(tickBy, wait.dueAt);
    }
    if (this.#waits.size > 0) this.#schedule(tickBy);
    for (const wait of due.values()) void this.#check(wait);
  }

  async #check(wait: Wait): Promise<void> {
    const startedAt = this.#clock.now();
    wait.dueAt = startedAt + CHECK_MS;
    const cause = await this.#diagnose(wait);
    if (!this.#waits.has(wait)) return;
    if (cause !== null) {
      const { code, subject, message, confirmMs = CHECK_MS } = cause;
      const key = `${code} ${subject}`;
      if (wait.suspected !== key) {
        wait.suspected = key;
        wait.dueAt = startedAt + confirmMs;
        return;
      }
      logOf(this.#clock).warnOnce(message, code, key, { subject });
      return this.remove(wait);
    }
    wait.suspected = null;
    wait.intervalMs = Math.min(2 * wait.intervalMs, MAX_INTERVAL_MS);
    wait.dueAt = startedAt + wait.intervalMs;
    this.#waits.delete(wait);
    this.#waits.add(wait);
  }

  /** A failed check finds no cause. The connection reports an outage itself. */
  async #diagnose(wait: Wait): Promise<WaitCause | null> {
    using ctx = new OperationContext(this.#clock, { timeoutMs: TICK_MS });
    try {
      return await wait.diagnose(ctx);
    } catch (error) {
      // Each denied request is a line in the cluster's audit log.
      if (hasCode(error, "PERMISSION_DENIED", "CLOSED")) this.remove(wait);
      return null;
    }
  }
}
