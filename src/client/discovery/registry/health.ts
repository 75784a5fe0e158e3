/**
 * Runs an instance's health checks in the process that registered the instance. Each check runs periodically, and
 * changes state only after `rise` consecutive successes or `fall` consecutive failures.
 *
 *     not checked ──▶ passing ⇄ failing
 *
 * The instance is up if all checks pass. Otherwise it is down, with the reason from the first failing check.
 */

import type { Clock, Scheduled } from "../../../environment.ts";
import { implementation, type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { messageOf } from "../../context/error-message.ts";
import { outsideHoldScope } from "../../context/hold-scope.ts";
import { OperationContext } from "../../context/operation-context.ts";

/** A periodic check of whether an instance can serve requests. */
export interface HealthCheck {
  /** A display name, such as `GET /health`. */
  readonly name: string;
  /** Runs the check, which fails if it rejects or times out. The error message is visible to other clients. */
  probe(call: { readonly signal: AbortSignal }): Promise<unknown>;
  /** Delay between the end of one probe and the start of the next. Default 5,000 ms. */
  readonly everyMs?: number;
  /** Timeout for one probe. Default 2,000 ms. */
  readonly timeoutMs?: number;
  /** Consecutive successes needed to become healthy. Default 1. */
  readonly rise?: number;
  /** Consecutive failures needed to become unhealthy. Default 2. */
  readonly fall?: number;
}

export const TIMING: Spec<Omit<HealthCheck, "name" | "probe">> = {
  everyMs: is.positiveLimit,
  timeoutMs: is.positiveLimit,
  rise: is.integer(1),
  fall: is.integer(1),
};

export const healthCheck: Rule = implementation<HealthCheck>({
  name: required(is.nonEmptyText),
  probe: required(is.callback),
  ...TIMING,
});

export interface HealthStatus {
  readonly ok: boolean;
  /** The name and error of the first failing check, or "" if all checks pass. */
  readonly reason: string;
}

interface CheckState {
  readonly check: HealthCheck;
  ok: boolean;
  reason: string;
  /** The number of consecutive probe results that differ from `ok`. */
  streak: number;
  timer: Scheduled | null;
}

export class Health implements Disposable {
  readonly #clock: Clock;
  readonly #states: readonly CheckState[];
  readonly #onChange: () => void;
  readonly #abortController = new AbortController();

  /**
   * @param onChange called whenever `status` changes
   */
  constructor(clock: Clock, checks: readonly HealthCheck[], onChange: () => void) {
    this.#clock = clock;
    this.#onChange = onChange;
    this.#states = checks.map((check) => {
      return { check, ok: false, reason: "not checked yet", streak: 0, timer: null };
    });
    for (const state of this.#states) void outsideTrace(() => this.#probe(state));
  }

  get status(): HealthStatus {
    const failing = this.#states.find(({ ok }) => !ok);
    return {
      ok: failing === undefined,
      reason: failing === undefined ? "" : `${failing.check.name}: ${failing.reason}`,
    };
  }

  [Symbol.dispose](): void {
    this.#abortController.abort();
    for (const { timer } of this.#states) timer?.cancel();
  }

  async #probe(state: CheckState): Promise<void> {
    const { check } = state;
    const { everyMs = 5_000, timeoutMs = 2_000, rise = 1, fall = 2 } = check;
    const reason = await this.#runProbe(check, timeoutMs);
    if (this.#abortController.signal.aborted) return;
    const before = this.status;
    const ok = reason === "";
    if (!ok && !state.ok) state.reason = reason;
    if (ok === state.ok) {
      state.streak = 0;
    } else {
      state.streak++;
      if (state.streak >= (ok ? rise : fall)) Object.assign(state, { ok, reason, streak: 0 });
    }
    const { status } = this;
    if (status.ok !== before.ok || status.reason !== before.reason) this.#onChange();
    state.timer = this.#clock.after(everyMs, () => void this.#probe(state));
  }

  /** Runs one probe. Returns the failure reason, or "" if it passed. */
  async #runProbe(check: HealthCheck, timeoutMs: number): Promise<string> {
    using ctx = new OperationContext(this.#clock, { signal: this.#abortController.signal, timeoutMs });
    const probeController = new AbortController();
    try {
      await ctx.race(Promise.resolve(outsideHoldScope(() => check.probe({ signal: probeController.signal }))));
      return "";
    } catch (error) {
      if (ctx.isDone) return `no response within ${timeoutMs} ms`;
      return messageOf(error);
    } finally {
      // Release any resources that the probe still holds.
      probeController.abort();
    }
  }
}
