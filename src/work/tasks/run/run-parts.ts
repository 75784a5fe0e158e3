/** The types that the parts of one run of a handler share. */

import type { OnLostRead } from "../../../client/codec/type-note.ts";
import type { Refusal } from "../../../client/context/unavailable.ts";
import type { QuorateError } from "../../../errors.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Delivery } from "../../queue/delivery/delivery.ts";
import type { Step, StepIdentity, StepWrites } from "../format/steps/step-format.ts";
import type { Effects } from "../format/task/effects.ts";
import type { Job, StepKind, Suspension } from "../format/task/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { RunEvent } from "./advance.ts";
import type { TaskStepFailed } from "./failure-event.ts";
import type { StepPromise } from "./guesses/step-promise.ts";
import type { TaskHooks } from "./hooks.ts";
import type { Completions } from "./log/completions.ts";
import type { StepLog } from "./log/step-log.ts";
import type { Settling } from "./log/waits.ts";
import type { ParsedInput } from "./parsed-input.ts";
import type { RunState } from "./state.ts";
import type { StepPolicy } from "./step-policy.ts";

/** A run's share of its worker's concurrency; see `../worker/shared/run-slots.ts`. */
export interface RunSlot {
  /** Returns undefined if a step's function may start now. Otherwise call it again when the promise has resolved. */
  acquire(): Promise<void> | undefined;
  /** Reports each change in whether the run only waits for a local backoff. */
  setBackingOff(isBackingOff: boolean): void;
  onOutsideSteps(): void;
  /** Lends the slot to another task, during a wait or the check of a replay's path. Returns false if too many runs have done so. */
  lend(): boolean;
  endLoan(): void;
  readonly isLent: boolean;
  /** Whether the run could take a slot now. */
  isAvailable(): boolean;
}

/** The limits that `steps.retryWithinLimits` applies to the further attempts of a step. */
export interface RetryLimits {
  /** Whether the run occupies a slot that only its end can free. */
  readonly blocksOthers: boolean;
  /** Whether a rate or a pause applies now. Only the start of a run passes their checks. */
  needsNewRun(): boolean;
}

/** What the steps need of their attempt. */
export interface StepHost {
  readonly runState: RunState;
  readonly hooks: TaskHooks | undefined;
  readonly signal: AbortSignal;
  readonly effectList: Effects;
  readonly runMs: number;
  /** The shorter of `runMs` and `heartbeatMs`. */
  readonly timeoutMs: number;
  readonly parsedInput: ParsedInput | null;
  /** For how long the run may keep its claim if it began to wait now, in ms. It is 0 if the task must be suspended. */
  readonly stayMs: number;
  report(event: RunEvent): Promise<void> | undefined;
  heartbeat(): void;
  /** Adds a log line that is not part of a replay. */
  addLogLine(values: readonly unknown[], step: string | undefined): void;
  /** Returns the marker of the schema's output once, unless it is stored already. */
  takeInputMarker(): ByteString | undefined;
  /** Whether the worker stops too soon for another step, given the duration of the longest so far. */
  isOutOfTime(longestStepMs: number): boolean;
  /** Gives the task to another worker. */
  handOver(): void;
  abort(reason: QuorateError): void;
  /** Like `abort`, but gives the task back for `delayMs` without using an attempt, even if the handler has ended. */
  postpone(reason: QuorateError, delayMs: number): void;
  /** Tells the worker that a step cannot run now. Returns how long the step must wait, at least. */
  onRefusal(refusal: Refusal): number;
  /** @param rest undefined if the steps cannot continue after this suspension */
  suspend(suspension: Suspension, rest?: { readonly isCertain: boolean }): void;
  /** Reports that the handler has used its run. If that is cached, it ends, because the task is suspended. */
  onUse(): void;
}

/** Observes a run that starts no step and ends no wait; see `../worker/replay/replay-history.ts`. */
export interface DryRun {
  onCall(identity: StepIdentity, found: Step | undefined, promise: StepPromise<unknown>): void;
  /** Called in place of starting or resuming a step. */
  onUnfinished(step: Step, actions: Actions): void;
  onResult(): void;
  onIdle(): void;
  /** Called in place of aborting the attempt. */
  onError(error: unknown): void;
}

/** They belong to a claim. When a cached run continues, its object gets the members of the new claim. */
export interface StepRunnerParts {
  readonly dryRun?: DryRun;
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly log: StepLog;
  readonly completions: Completions;
  /** See `SchedulerParts`. */
  readonly resumedAt: number;
  /** The limit key whose only slot the task keeps while it waits. */
  readonly heldKey: string | undefined;
  readonly policy: StepPolicy;
  /** Absent if `steps.localBackoffMs` is 0. */
  readonly slot: RunSlot | undefined;
  /** Whether the run occupies a slot of its type, its key or a `SharedLimit`, which it cannot lend. */
  readonly holdsLimitSlot?: (() => boolean) | undefined;
  readonly retryLimits?: RetryLimits | undefined;
  readonly onStepFailed?: ((event: TaskStepFailed) => void) | undefined;
  readonly onStepDone?: ((name: string) => void) | undefined;
  /** Aborts the attempt and ends its claim, without moving the task. Never rejects. */
  onStoreError(reason: QuorateError): Promise<void>;
}

/** What the kinds of steps need of their `StepRunner`, which documents these members. */
export interface StepCalls {
  readonly parts: StepRunnerParts;
  readonly isClosed: boolean;
  call(kind: StepKind, name: string, actions: Actions, method?: string): StepPromise<unknown>;
  finish(step: Step, call: Call, finish: Finish): void;
  mark(path: ByteString, value: ByteString): void;
  refuseInStep(method: string): void;
  onError(error: unknown): void;
}

/** How a step ends. */
export interface Finish {
  readonly fields: Pick<Step, "state"> &
    Partial<Pick<Step, "value" | "message" | "error" | "thrownCause" | "isReplaceable" | "effects" | "parsed">>;
  readonly consumed: readonly ByteString[];
  readonly writes?: StepWrites;
  /** Whether every later run would end the step alike, from what is durable already. Its write then need not come first. */
  readonly isRepeatable?: boolean;
}

/** One call of the handler. */
export interface Call {
  readonly promise: StepPromise<unknown>;
  readonly decode: (stored: unknown, step: Step, onLostRead: OnLostRead) => unknown;
  /** Turns the decoded value into what the handler gets. */
  readonly present?: ((value: unknown, step: Step) => unknown) | undefined;
  /** Returns what a receive stores atomically with taking this message. */
  readonly writesOnMessage?: ((step: Step, messageId: string) => StepWrites) | undefined;
  readonly resetsAttempts?: boolean | undefined;
  /** Checks the message at `path` before a receive may take it. Returns null if it has passed already. */
  readonly checkMessage?: ((step: Step, path: ByteString) => Promise<void> | null) | undefined;
  /** Returns what the schema has made of the message that has passed; see `Step.parsed`. */
  readonly parsedOf?: ((path: ByteString) => ByteString | undefined) | undefined;
  /** How many results the handler had got when it made the call. */
  readonly round: number;
  /** Whether the handler has got its result. */
  isHanded: boolean;
  /** Whether `PathGuard` has delayed its start. */
  wasHeld: boolean;
  /** When a delayed child starts, in Unix milliseconds. */
  notBefore?: number;
  /** Set on a `settled()` that waits. */
  settling?: Settling;
}

/** What differs between the kinds of steps. */
export interface Actions
  extends Pick<Call, "present" | "writesOnMessage" | "resetsAttempts" | "checkMessage" | "parsedOf"> {
  /** Set for a child whose result the handler does not await at once. */
  readonly isSpawn?: boolean;
  /** For an `add`: the name of its group. */
  readonly group?: string;
  /** Set if no wait may end during `start`, because this call may have won their race already. */
  readonly delaysWaits?: boolean;
  /** Names the method in errors, if it is not one of the task. */
  readonly caller?: string;
  /** Replaces the numbering by the order of calls. If it throws, the call is refused and matches no step. */
  takeOccurrence?(): number;
  check(): unknown;
  /** Called during the handler's call, once it has its number and has passed `check`. */
  onMatch?(identity: StepIdentity, found: Step | undefined): void;
  /** Checks only a call that no earlier run has started. An error fails the task, so no `catch` can start a step for it. */
  checkNew?(): unknown;
  /** Whether the stored step with this call's number belongs to a call that this run does not make. */
  isOtherCall?(stored: Step): boolean;
  readonly decode?: Call["decode"];
  /** Called during the handler's call if the step will start, to take its arguments as they are then. */
  take?(): void;
  /** Also called for a stored step that is between its own attempts, or a call that `retry()` has restored. */
  start(step: Step, call: Call): Promise<void>;
  /** Called in place of `start` for any other stored step. */
  onStored?(step: Step): void;
}
