/** The consumer and settings that a task worker shares with its runner and settler. */
import type { HandlerRetry } from "../../handler-retry.ts";
import type { Consumer } from "../../queue/consumer.ts";
import type { Job } from "../state/record.ts";
import type { KeyLimits } from "../store/options.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { AttemptLimits } from "./attempt.ts";

export interface TaskWorkerParts {
  readonly typeContext: TaskTypeContext;
  readonly consumer: Consumer<Job>;
  readonly limits: AttemptLimits;
  readonly perKey: KeyLimits;
  readonly attempts: number;
  readonly retry: HandlerRetry;
}
