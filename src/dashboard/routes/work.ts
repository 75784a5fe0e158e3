export * from "./dead-letters.ts";
export * from "./overview.ts";
export * from "./queues.ts";
export * from "./schedules.ts";
export * from "./task-details.ts";
export { retryTaskFrom, sendTaskMessage } from "./task-steps.ts";
export * from "./tasks.ts";
export * from "./topics.ts";
export * from "./workers.ts";
