/** The types that gain members, as a user of 0.5 writes them. `types.test.ts` only compiles this file. */
import {
  type BuiltInErrorCode,
  isRequestError,
  type RunningStep,
  type RunningTask,
  type RunningTaskHandler,
  type TaskInBatch,
  type TaskModule,
  type TaskType,
  type WorkflowContext,
} from "quorate";
import { mockStep, mockTask } from "quorate/testing";

interface AppTask extends RunningTask {
  readonly tenant: string;
}
declare const mail: TaskType<string, number>;
declare function older(to: string, task: WorkflowContext<Date>): number;
declare function send(step: RunningStep): number;
declare function traced(task: RunningTask): RunningTask;

const handler: RunningTaskHandler<string, number> = async (to, task) => {
  task.log(to);
  return (await task.receiveRequest<number>("a")).value + (await task.step("send", send));
};
mail.work(handler);
mail.work((to, task) => {
  task = traced(task);
  return handler(to + (task as AppTask).tenant, task);
});

export const handlers = {
  plain: (to: string, task) => task.step("send", ({ key }) => key + to),
  configured: { handler: (to: string, task) => task.receiveRequest<number>(to), concurrency: 2 },
  batched: { handler: (tasks: readonly TaskInBatch<string, number>[]) => tasks[0]?.complete(1), batch: { size: 2 } },
  handler,
  older,
} satisfies TaskModule;
export const created: TaskModule = async (q) => ({ a: (_, task) => task.call("a", q.tasks.type("b"), 1) });
// @ts-expect-error The context is checked.
export const wrongMember: TaskModule = { a: (_, task) => task.missing };
// @ts-expect-error The options are checked.
export const wrongOption: TaskModule = { a: { handler, concurency: 2 } };

void handlers.plain("a", mockTask({ receive: async (name) => name.length, call: async (_, type) => type.name }));
void handler("a", mockTask({ step: async (key, run) => (key === "send" ? 1 : run(mockStep({ key }))) }));
older("a", mockTask({ state: new Date() }));
older("a", mockTask());
export const own: AppTask = { ...mockTask(), tenant: "acme" };

export function detailOf(error: unknown): string | null {
  if (!isRequestError(error)) return null;
  return error.code === "REQUEST_REFUSED" ? error.reason : error.requestId;
}
"REQUEST_REFUSED" satisfies BuiltInErrorCode;
// @ts-expect-error A typo is caught.
"REQUEST_REFUSE" satisfies BuiltInErrorCode;
