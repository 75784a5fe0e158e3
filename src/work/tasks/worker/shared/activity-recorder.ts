/** Counts a worker's outcomes in memory, and adds them to its type's activity once a minute. An idle worker writes nothing. */

import { Backoff } from "../../../../client/connection/backoff.ts";
import { isResponseLost } from "../../../../client/connection/no-space.ts";
import { OperationContext } from "../../../../client/context/operation-context.ts";
import { describeNamed } from "../../../../client/kv/names.ts";
import { comparison, putOp, rangeRequest } from "../../../../client/kv/requests.ts";
import { withoutAddresses, withoutIds } from "../../../../client/telemetry/attributes.ts";
import type { Scheduled } from "../../../../environment.ts";
import { inBackground } from "../../../../shared/arguments/background.ts";
import type { LeaseId } from "../../../../shared/wire/kv.ts";
import { warnIfLasting } from "../../../handlers/retried-errors.ts";
import { endsWithin } from "../../../handlers/shutdown.ts";
import { commitShared } from "../../../storage/shared-commits.ts";
import { addOutcomes, decodeActivity, type Outcomes, PERIODS, sumOf } from "../../format/task/activity.ts";
import {
  addFailingStep,
  type FailingStep,
  MAX_FAILING_STEPS,
  minuteOf,
  recentFailingSteps,
} from "../../format/task/failing-steps.ts";
import { encodeJson } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

const MINUTE_MS = PERIODS.hour.bucketMs;
const MAX_PENDING_MINUTES = 24 * 60;
const MAX_PENDING_STEPS = 200;
const WRITE_TIMEOUT_MS = 10_000;
/** How long the last write may delay a closing client. */
const CLOSE_TIMEOUT_MS = 500;
/** The workers share the key's lease for an hour, and it lasts a day longer. */
const LEASE_USE_MS = 3_600_000;
const LEASE_SECONDS = 25 * 3_600;
const POSITIONS = { done: 0, failed: 1, retried: 2 } as const;

export class ActivityRecorder {
  readonly #typeContext: TaskTypeContext;
  /** By minute. */
  #pending = new Map<number, Outcomes>();
  #pendingSteps = new Map<string, FailingStep>();
  #timer: Scheduled | null = null;
  #writing: Promise<void> | undefined;
  #isClosed = false;

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
  }

  count(outcome: keyof typeof POSITIONS): void {
    const minute = Math.floor(this.#typeContext.store.clock.wallClock() / MINUTE_MS);
    const outcomes = this.#pending.get(minute) ?? [0, 0, 0];
    outcomes[POSITIONS[outcome]] += 1;
    this.#pending.set(minute, outcomes);
    this.#schedule();
  }

  countStepFailure({ id, step }: Readonly<Record<"id" | "step", string>>): void {
    const at = Math.floor(this.#typeContext.store.clock.wallClock());
    const last = { at, id, step: withoutAddresses(step) };
    addFailingStep(this.#pendingSteps, { name: withoutIds(step), minutes: { [minuteOf(at)]: 1 }, last });
    if (this.#pendingSteps.size > MAX_PENDING_STEPS) this.#keepSteps(this.#pendingSteps.values());
    this.#schedule();
  }

  #keepSteps(steps: Iterable<FailingStep>): void {
    this.#pendingSteps = recentFailingSteps(steps, this.#typeContext.store.clock.wallClock(), MAX_PENDING_STEPS / 2);
  }

  /** Writes what remains once the worker has `ended`. Never rejects. */
  async close(ended: Promise<unknown>): Promise<void> {
    const { store } = this.#typeContext;
    this.#isClosed = true;
    this.#timer?.cancel();
    if (store.state.is !== "connected") return;
    const written = Promise.allSettled([ended, this.#writing]).then(() => this.#write(CLOSE_TIMEOUT_MS));
    await endsWithin(store.clock, written, { timeoutMs: CLOSE_TIMEOUT_MS });
  }

  #schedule(): void {
    if (this.#timer !== null || this.#isClosed) return;
    this.#timer = this.#typeContext.store.clock.after(MINUTE_MS, () => {
      this.#timer = null;
      this.#writing = this.#write(WRITE_TIMEOUT_MS);
    });
    this.#timer.deferrable?.();
  }

  async #write(timeoutMs: number): Promise<void> {
    const { store, keys, type } = this.#typeContext;
    const [key, taken, takenSteps] = [keys.activity, this.#pending, [...this.#pendingSteps.values()]];
    if (taken.size === 0 && takenSteps.length === 0) return;
    this.#pending = new Map();
    this.#pendingSteps = new Map();
    using ctx = new OperationContext(store.clock, inBackground({ timeoutMs }));
    let granted: LeaseId | undefined;
    let isInFlight = false;
    try {
      for (const backoff = new Backoff(store.random, 10, 1_000); ; await ctx.sleep(backoff.next())) {
        const [kv] = (await store.range(rangeRequest(key), ctx.callOptions())).kvs;
        const [activity, now] = [decodeActivity(kv), store.clock.wallClock()];
        addOutcomes(activity, taken);
        const steps = recentFailingSteps([...(activity.steps ?? []), ...takenSteps], now, MAX_FAILING_STEPS);
        activity.steps = steps.size === 0 ? undefined : [...steps.values()];
        let lease = kv?.lease ?? 0n;
        if (lease === 0n || Math.abs(now - activity.leasedAt) > LEASE_USE_MS) {
          lease = granted ??= (await store.grantLease(LEASE_SECONDS, undefined, ctx.callOptions())).id;
          activity.leasedAt = now;
        }
        const compare = [comparison(key, { modRevision: kv?.modRevision ?? 0 })];
        const success = [putOp(key, encodeJson(activity), lease)];
        isInFlight = true;
        // A process that stops writes for all its types at once.
        if (await commitShared(store, { request: { compare, success, failure: [] }, wakeKeys: [] }, ctx)) return;
        isInFlight = false;
      }
    } catch (error) {
      // Repeating a write that may have been applied could count tasks twice.
      if (this.#isClosed || (isInFlight && isResponseLost(error))) return;
      warnIfLasting(store.clock, describeNamed("task type", type), "record its throughput", error);
      for (const [minute, outcomes] of this.#pending) taken.set(minute, sumOf(outcomes, taken.get(minute)));
      this.#pending = new Map([...taken].slice(-MAX_PENDING_MINUTES));
      this.#keepSteps([...takenSteps, ...this.#pendingSteps.values()]);
      this.#schedule();
    }
  }
}
