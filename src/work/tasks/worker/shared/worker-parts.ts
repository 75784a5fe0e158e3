/** The consumer and settings that a task worker shares with its runner and settler. */

import type { StandardSchema } from "../../../../client/kv/standard-schema.ts";
import type { TaskMetrics } from "../../../../client/telemetry/task-metrics.ts";
import type { Policy } from "../../../handlers/attempts/life-cycle.ts";
import type { HandlerRetry } from "../../../handlers/handler-retry.ts";
import type { SharedSlots } from "../../../handlers/shared-limit.ts";
import type { Tickets } from "../../../queue/claims/tickets.ts";
import type { Consumer } from "../../../queue/consumer.ts";
import type { Job } from "../../format/task/record.ts";
import type { OverrideView } from "../../limits/override-view.ts";
import type { UsageView } from "../../limits/usage-view.ts";
import type { TaskStepFailed } from "../../run/failure-event.ts";
import type { TaskHooks } from "../../run/hooks.ts";
import type { AnyTaskOptions, KeyLimits, TaskOptions, TypeLimits } from "../../store/options/options.ts";
import type { Settings } from "../../store/options/type-settings.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The timeouts of an attempt, in ms on the worker's clock. */
export interface AttemptLimits {
  readonly runMs: number;
  /** Maximum time until the first heartbeat, or null to use `heartbeatMs`. */
  readonly startMs: number | null;
  /** Maximum time between heartbeats. */
  readonly heartbeatMs: number;
}

export interface TaskWorkerParts {
  readonly typeContext: TaskTypeContext;
  /** The type's options, without defaults. */
  readonly typeOptions: AnyTaskOptions;
  readonly hooks: TaskHooks | undefined;
  readonly consumer: Consumer<Job>;
  readonly settings: Settings;
  readonly encodedSettings: string;
  /** In Unix milliseconds. */
  readonly startedAt: number;
  /** Set with `perKey.fair`. */
  readonly tickets: Tickets | undefined;
  readonly sharedSlots: SharedSlots | undefined;
  readonly metrics: TaskMetrics;
  readonly limits: AttemptLimits;
  readonly perKey: KeyLimits;
  readonly perType?: TypeLimits | undefined;
  readonly overrides: OverrideView;
  readonly usage: UsageView;
  readonly attempts: number;
  readonly sharedStarts: boolean;
  readonly onShutdown: Policy["onShutdown"];
  readonly steps: NonNullable<TaskOptions["steps"]>;
  /** See `untracedStateCheck`. */
  readonly hasUntracedState: () => Promise<boolean>;
  readonly retry: HandlerRetry;
  readonly deadlineMs: number;
  readonly schema: StandardSchema | undefined;
  /** The `TaskWorker` adds these two. */
  readonly onStepFailed?: (event: TaskStepFailed) => void;
  readonly onStepDone?: (name: string) => void;
  /** Validates an input, and returns its stored form. */
  readonly storeInput: (input: unknown, call: string) => Promise<unknown>;
  /** Starts a worker for the messages that `tx.send` sends to this type, or for the relays of `tx.submit`. */
  readonly startSending: (kind: "sending" | "submitting") => { readonly ended: Promise<void>; drain(): Promise<void> };
}
