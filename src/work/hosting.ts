/** For front ends that run or wrap an application's handlers: `quorate worker`, `quorate task replay` and `httpHandler`. */

export { NonRetryableError } from "./handlers/non-retryable.ts";
export { SharedLimit } from "./handlers/shared-limit.ts";
export { type DefinedType, defineType } from "./operations/hosting/define-type.ts";
export {
  checkHistory,
  exportHistory,
  ReadOnlyStore,
  type ReplayedStep,
  Replayer,
  type ReplayReport,
  type TaskHistory,
  tasksWithSteps,
} from "./operations/hosting/replay.ts";
export { type Caller, WrappedRun } from "./operations/hosting/wrapped-run.ts";
export { hooksOption } from "./tasks/run/hooks.ts";
