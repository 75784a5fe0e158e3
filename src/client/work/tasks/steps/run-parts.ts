/** The types that the parts of one run of a handler share. */
import type { QuorateError } from "../../../../errors.ts";
import type { Delivery } from "../../queue/delivery.ts";
import type { Effects } from "../state/effects.ts";
import type { Job, Suspension } from "../state/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { StepLog } from "./step-log.ts";
import type { StepPromise } from "./step-promise.ts";

/** What the steps need of their attempt. */
export interface StepHost {
  readonly signal: AbortSignal;
  readonly effectList: Effects;
  /** The shorter of `runMs` and `heartbeatMs`. */
  readonly timeoutMs: number;
  heartbeat(): void;
  abort(reason: QuorateError): void;
  suspend(suspension: Suspension): void;
}

export interface StepRunnerParts {
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly log: StepLog;
  /** See `SchedulerParts`. */
  readonly resumedAt: number;
}

/** One call of the handler. */
export interface Call {
  readonly promise: StepPromise<unknown>;
  readonly decode: (stored: unknown) => unknown;
  /** How many results the handler had got when it made the call. */
  readonly round: number;
  /**
   * Set on an awaited receive if the handler has continued to another one of the same name. It has probably lost a race
   * inside an async function, so it takes a message only if the handler can do nothing else.
   */
  isOvertaken: boolean;
  /** Whether the handler has got its result. */
  isHanded: boolean;
}
