/** The consumer and settings that a task worker shares with its runner and settler. */
import type { HandlerRetry } from "../handler-retry.ts";
import type { Consumer } from "../queue/consumer.ts";
import type { AttemptLimits } from "./attempt.ts";
import type { KeyLimits } from "./options.ts";
import type { Job } from "./record.ts";
import type { TaskTypeContext } from "./type-context.ts";

export interface TaskWorkerParts {
  readonly typeContext: TaskTypeContext;
  readonly consumer: Consumer<Job>;
  readonly limits: AttemptLimits;
  readonly perKey: KeyLimits;
  readonly attempts: number;
  readonly retry: HandlerRetry;
}
