/** The checks for incidents of tasks, queues and schedules. Each has bounded reads, and can fail without the others. */
import type { Operator } from "../operator.ts";
import { checkInbox } from "./inbox.ts";
import type { Result } from "./result.ts";
import { checkSchedules } from "./schedules.ts";
import { checkSteps } from "./steps.ts";
import { checkQueues, checkTasks } from "./tasks.ts";

export interface WorkCheck {
  readonly name: string;
  readonly subject: "tasks" | "queues" | "schedules";
  readonly parts: readonly ((operator: Operator) => Promise<Result>)[];
}

export const WORK_CHECKS: readonly WorkCheck[] = [
  { name: "Tasks", subject: "tasks", parts: [checkTasks, checkInbox] },
  { name: "Steps", subject: "tasks", parts: [checkSteps] },
  { name: "Queues", subject: "queues", parts: [checkQueues] },
  { name: "Schedules", subject: "schedules", parts: [checkSchedules] },
];
