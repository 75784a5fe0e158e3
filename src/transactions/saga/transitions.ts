/**
 * The saga state machine. A pure function takes a record and an input, and returns the record to write and the attempts
 * to start once it is durable.
 *
 *     running ──(all steps done)──────────────────────────▶ done
 *        │ a step failed permanently, cancellation or timeout
 *        ├──(before the pivot)──▶ compensating ──(all undone)──▶ compensated
 *        │                             │ a compensation failed permanently
 *        └──(after the pivot)──────────┴──▶ stuck ──(an operator's retry or skip)──▶ previous state
 *
 * Cancellation and timeouts are ignored after the pivot. A step is compensated if it may have taken effect: it
 * succeeded, failed with an unknown outcome, or was in flight when its process crashed. Compensation waits until all
 * attempts that this process started have ended. A step that is known to have taken effect only in part is not
 * compensated until an operator says so, because its compensation would also undo the part that is missing.
 */
import { unreachable } from "../../errors.ts";
import type { SagaPlan, Stage, Step } from "./plan.ts";
import {
  isInProgress,
  type SagaEvent,
  type SagaRecord,
  type StepRecord,
  type StoredOutput,
  withEvent,
} from "./record.ts";

export type StepKind = "run" | "compensate";

/** An attempt at a step or compensation that the saga's owner must start. */
export interface AttemptStart {
  readonly step: string;
  readonly kind: StepKind;
  readonly attempt: number;
}

/** An input of the saga state machine. */
export type SagaInput =
  /** A process has become the saga's owner. Attempts that were in flight are retried. */
  | { readonly type: "owned"; readonly takenOver: boolean }
  | ({ readonly type: "done"; readonly step: string; readonly kind: StepKind } & StoredOutput)
  /** An attempt was recorded as begun, but its process is releasing the saga and did not start it. */
  | { readonly type: "unstarted"; readonly step: string; readonly kind: StepKind }
  /** An attempt failed. `final` means that it must not be retried, and `clean` that this attempt had no effect. */
  | {
      readonly type: "failed";
      readonly step: string;
      readonly kind: StepKind;
      readonly reason: string;
      readonly final: boolean;
      readonly clean: boolean;
      /** Set if a transaction of the attempt has lost one of its branches. */
      readonly partial?: true;
    }
  /** The backoff before a retry has elapsed. */
  | { readonly type: "due"; readonly step: string; readonly kind: StepKind }
  /** Cancellation was requested, or the saga timed out. */
  | { readonly type: "cancelled"; readonly reason: string };

export interface TransitionResult {
  readonly record: SagaRecord;
  readonly begin: readonly AttemptStart[];
  /** The failed attempt to retry after a backoff, or null. */
  readonly retryAfterBackoff: AttemptStart | null;
}

type Plan = Pick<SagaPlan<unknown, unknown>, "stages">;

/** The time and the owner's local state when an input is applied. */
export interface TransitionContext {
  /** Unix time in milliseconds. */
  readonly at: number;
  /** The number of running attempts and retry timers in this process, excluding the one that this input ends. */
  readonly busy: number;
  /**
   * True if the process is releasing the saga. The input is recorded, but the next owner starts the attempts that
   * follow.
   */
  readonly leaving: boolean;
}

export function transition(
  plan: Plan,
  record: SagaRecord,
  input: SagaInput,
  context: TransitionContext,
): TransitionResult {
  const builder = new TransitionBuilder(plan, record, context);
  if (isInProgress(record)) builder.apply(input);
  return builder;
}

/** Returns true if a step after the pivot has started. */
export function isPastPivot({ stages }: Plan, { steps }: SagaRecord): boolean {
  return stages.some((stage) => stage.forward && stage.steps.some(({ name }) => steps[name] !== undefined));
}

class TransitionBuilder implements TransitionResult {
  record: SagaRecord;
  readonly begin: AttemptStart[] = [];
  retryAfterBackoff: AttemptStart | null = null;
  readonly #plan: Plan;
  readonly #at: number;
  readonly #busy: number;
  readonly #leaving: boolean;

  constructor(plan: Plan, record: SagaRecord, { at, busy, leaving }: TransitionContext) {
    this.record = record;
    this.#plan = plan;
    this.#at = at;
    this.#busy = busy;
    this.#leaving = leaving;
  }

  apply(input: SagaInput): void {
    if (this.#leaving && (input.type === "owned" || input.type === "due")) return;
    switch (input.type) {
      case "owned":
        if (input.takenOver) this.#addEvent({ what: "taken over" });
        this.#resume();
        break;
      case "done":
        this.#done(input);
        break;
      case "unstarted":
        this.#refundAttempt(input.step, input.kind);
        break;
      case "failed":
        this.#failed(input);
        break;
      case "due":
        this.#retry(input.step, input.kind);
        break;
      case "cancelled":
        if (this.record.state === "running" && !isPastPivot(this.#plan, this.record)) {
          this.#addEvent({ what: "cancelled", note: input.reason });
          this.#startCompensating(input.reason);
        }
        break;
      default:
        unreachable(input, "happening");
    }
    if (!this.#leaving) this.#advance();
  }

  /** Starts the steps or compensations that are due and have not started yet, or ends the saga. */
  #advance(): void {
    if (this.record.state === "running") this.#forward();
    // Wait for the running attempts first, because they may still have effects that need compensation.
    if (this.record.state === "compensating" && this.#busy === 0 && this.begin.length === 0) this.#backward();
  }

  #forward(): void {
    const { stages } = this.#plan;
    const stage = stages.find(({ steps }) => steps.some(({ name }) => this.#stepRecord(name)?.run !== "done"));
    if (stage === undefined) return this.#end("done", null);
    const failed = stage.steps.find(({ name }) => this.#hasFailed(name));
    if (failed !== undefined) {
      const reason = `the step ${failed.name} failed: ${this.#stepRecord(failed.name)?.reason ?? ""}`;
      if (!stage.forward) return this.#startCompensating(reason);
      if (this.#busy === 0 && this.begin.length === 0 && this.retryAfterBackoff === null) this.#markStuck(reason);
      return;
    }
    for (const { name } of stage.steps) if (this.#stepRecord(name) === undefined) this.#beginStep(name, "run");
  }

  #backward(): void {
    const { stages } = this.#plan;
    for (const stage of [...stages].reverse()) {
      const remaining = this.#toUndo(stage);
      if (remaining.length === 0) continue;
      for (const { name } of remaining)
        if (this.#stepRecord(name)?.undo === undefined) this.#beginStep(name, "compensate");
      const stuck = remaining.find(({ name }) => this.#stepRecord(name)?.undo === "failed");
      if (stuck !== undefined && this.begin.length === 0 && this.retryAfterBackoff === null) {
        this.#markStuck(`the compensation of ${stuck.name} failed: ${this.#stepRecord(stuck.name)?.reason ?? ""}`);
      }
      return;
    }
    this.#end("compensated", this.record.reason);
  }

  #toUndo({ steps }: Stage): readonly Step[] {
    return steps.filter(({ name, compensate }) => {
      const step = this.#stepRecord(name);
      if (step?.undo === "failed") return true;
      if (compensate === null || step === undefined || step.run === "refused") return false;
      return step.undo !== "done" && step.undo !== "skipped";
    });
  }

  /**
   * Resumes the attempts that the previous owner left in flight: each is retried, or fails if its attempt limit is
   * reached. If the saga is compensating, an interrupted step is marked as failed instead.
   */
  #resume(): void {
    for (const { name, attempts, compensateAttempts } of this.#plan.stages.flatMap(({ steps }) => steps)) {
      const step = this.#stepRecord(name);
      if (step === undefined) continue;
      if (this.record.state === "running" && step.run === "begun")
        this.#tryOrFail(name, "run", step.attempts, attempts);
      if (this.record.state === "compensating") {
        // The interrupted step may have taken effect, so mark it as failed, which gets it compensated.
        if (step.run === "begun") this.#set(name, { ...step, run: "failed", reason: step.reason ?? "interrupted" });
        if (step.undo === "begun") this.#tryOrFail(name, "compensate", step.undoAttempts ?? 0, compensateAttempts);
      }
    }
  }

  #tryOrFail(name: string, kind: StepKind, attemptsMade: number, maxAttempts: number): void {
    if (attemptsMade < maxAttempts) return this.#beginStep(name, kind);
    this.#fail(
      name,
      kind,
      `its process crashed during the last of ${attemptsMade} attempts, or was closed or lost its session`,
      false,
    );
  }

  /** The step stays `begun`, so the next owner starts it. */
  #refundAttempt(name: string, kind: StepKind): void {
    const step = this.#stepRecord(name);
    if (step === undefined) return;
    const { attempts, undoAttempts = 1 } = step;
    this.#set(name, kind === "run" ? { ...step, attempts: attempts - 1 } : { ...step, undoAttempts: undoAttempts - 1 });
  }

  #done({ type: _type, step: name, kind, output, ...large }: Extract<SagaInput, { type: "done" }>): void {
    const step = this.#stepRecord(name);
    if (step === undefined) return;
    const { reason: _, ...rest } = step;
    this.#set(
      name,
      kind === "run"
        ? { ...rest, run: "done", ...(output === undefined ? {} : { output }), ...large }
        : { ...rest, undo: "done" },
    );
    this.#addEvent({ what: "done", step: name, kind });
  }

  #failed({ step: name, kind, reason, final, clean, partial }: Extract<SagaInput, { type: "failed" }>): void {
    const step = this.#stepRecord(name);
    const definition = this.#definitionOf(name);
    if (step === undefined || definition === undefined) return;
    const attempt = (kind === "run" ? step.attempts : step.undoAttempts) ?? 1;
    this.#addEvent({ what: "failed", step: name, kind, attempt, note: reason });
    if (partial && kind === "run" && !isPastPivot(this.#plan, this.record)) {
      this.#fail(name, "run", reason, false);
      return this.#fail(name, "compensate", `${PARTIAL_STEP}: ${reason}`, false);
    }
    const isStillNeeded = this.record.state === (kind === "run" ? "running" : "compensating");
    const maxAttempts = kind === "run" ? definition.attempts : definition.compensateAttempts;
    if (final || !isStillNeeded || attempt >= maxAttempts) {
      // A failure without side effects proves that the step had no effect only if this was the first attempt. Otherwise
      // an earlier attempt may have succeeded and lost its response.
      return this.#fail(name, kind, reason, clean && attempt === 1);
    }
    this.#set(name, { ...step, reason });
    this.retryAfterBackoff = { step: name, kind, attempt };
  }

  #fail(name: string, kind: StepKind, reason: string, clean: boolean): void {
    const step = this.#stepRecord(name);
    if (step === undefined) return;
    const truncated = reason.slice(0, MAX_REASON_LENGTH);
    this.#set(
      name,
      kind === "run"
        ? { ...step, run: clean ? "refused" : "failed", reason: truncated }
        : { ...step, undo: "failed", reason: truncated },
    );
  }

  #retry(name: string, kind: StepKind): void {
    const isStillNeeded = this.record.state === (kind === "run" ? "running" : "compensating");
    if (isStillNeeded) this.#beginStep(name, kind);
    else if (this.#stepRecord(name)?.run === "begun")
      this.#fail(name, kind, this.#stepRecord(name)?.reason ?? "given up", false);
  }

  #beginStep(name: string, kind: StepKind): void {
    const before = this.#stepRecord(name);
    if (kind === "run") {
      const attempt = (before?.attempts ?? 0) + 1;
      this.#set(name, { ...before, run: "begun", attempts: attempt });
      this.#begin({ step: name, kind, attempt });
    } else if (before !== undefined) {
      const attempt = (before.undoAttempts ?? 0) + 1;
      this.#set(name, { ...before, undo: "begun", undoAttempts: attempt });
      this.#begin({ step: name, kind, attempt });
    }
  }

  #begin(begin: AttemptStart): void {
    this.begin.push(begin);
    this.#addEvent({ what: "begun", ...begin });
  }

  #startCompensating(reason: string): void {
    this.record = { ...this.record, state: "compensating", undoing: true, reason: reason.slice(0, MAX_REASON_LENGTH) };
    this.#addEvent({ what: "compensating" });
  }

  #markStuck(reason: string): void {
    const { undoing, reason: before, undoReason = before } = this.record;
    if (undoing && undoReason !== null) this.record = { ...this.record, undoReason };
    this.record = { ...this.record, state: "stuck", reason: reason.slice(0, MAX_REASON_LENGTH) };
    this.#addEvent({ what: "stuck", note: reason });
  }

  #end(state: "done" | "compensated", reason: string | null): void {
    this.record = { ...this.record, state, reason, endedAt: this.#at };
    this.#addEvent({ what: "ended" });
  }

  #hasFailed(name: string): boolean {
    const run = this.#stepRecord(name)?.run;
    return run === "failed" || run === "refused";
  }

  #stepRecord(name: string): StepRecord | undefined {
    return this.record.steps[name];
  }

  #definitionOf(name: string): Step | undefined {
    return this.#plan.stages.flatMap(({ steps }) => steps).find((step) => step.name === name);
  }

  #set(name: string, step: StepRecord): void {
    this.record = { ...this.record, steps: { ...this.record.steps, [name]: step } };
  }

  #addEvent(event: Omit<SagaEvent, "at">): void {
    this.record = withEvent(this.record, { at: this.#at, ...event });
  }
}

const MAX_REASON_LENGTH = 1_000;
const PARTIAL_STEP =
  "only a part of the step took effect, so it was not compensated (make the lost writes and retry the saga, " +
  "or undo the others and skip the step)";
