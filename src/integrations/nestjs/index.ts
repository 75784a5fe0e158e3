/**
 * The NestJS module: an injectable client, task and queue handlers, schedules, graceful shutdown and the dashboard.
 * It needs `@nestjs/common` and `@nestjs/core`. Its declarations do not refer to Nest's, so that they fit both the
 * CommonJS and the ES module versions of Nest.
 *
 * @packageDocumentation
 */
export { QuorateDashboardController } from "./dashboard-controller.ts";
export {
  ProcessQueue,
  type ProcessQueueOptions,
  ProcessTask,
  type ProcessTaskOptions,
  Scheduled,
  type ScheduledOptions,
} from "./decorators.ts";
export type { NestLogger } from "./logger.ts";
export { type QuorateDynamicModule, QuorateModule } from "./module.ts";
export type {
  QueueRegistration,
  QuorateModuleAsyncOptions,
  QuorateModuleOptions,
  TaskRegistration,
} from "./options.ts";
export { getQueueToken, getTaskToken, InjectQueue, InjectQuorate, InjectTask } from "./tokens.ts";
