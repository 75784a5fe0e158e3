/** The event `stepFailed` has a type, and programs that name or stub the earlier events still compile. */
import type { TaskStepFailed, TaskWorker, TaskWorkerEvents } from "../../src/core.ts";

declare const worker: TaskWorker<number>;

worker.on("stepFailed", ({ step }) => step.length).off("stepFailed", (event: TaskStepFailed) => event);
worker.on("completed", ({ result }) => result.toFixed());
// @ts-expect-error a task's failure has no step
worker.on("failed", (event: TaskStepFailed) => event);

export const counts: Record<keyof TaskWorkerEvents, number> = { completed: 0, failed: 0 };
export const stub: Pick<TaskWorker<number>, "on"> = { on: (_event, _listener) => worker };

export function next<Name extends keyof TaskWorkerEvents>(name: Name): Promise<TaskWorkerEvents<number>[Name]> {
  return new Promise((resolve) => worker.on(name, resolve));
}
