/** Uses of contexts as a user of 0.4 writes them. `types.test.ts` only compiles this file. */
import { mock } from "node:test";
import type {
  Delivery,
  Queue,
  TaskInBatch,
  TaskRequest,
  Tasks,
  TaskType,
  WorkerModule,
  WorkflowContext,
  WorkflowRequestContext,
  WorkflowStepContext,
} from "quorate";

interface AppTask extends WorkflowRequestContext {
  readonly tenant: string;
}
declare const mail: TaskType<number, string>;
declare const queue: Queue<number>;
declare const older: WorkflowContext;
declare function traced(task: WorkflowRequestContext): WorkflowRequestContext;
declare function tracedStep(step: WorkflowStepContext): WorkflowStepContext;
declare function unique(items: readonly TaskInBatch<number, string>[]): TaskInBatch<number, string>[];
declare function note(target: { log(text: string): void }): void;
declare function refuse(item: { fail(error: unknown): unknown }): void;
declare function valuesOf<T>(messages: readonly Delivery<T>[]): T[];

async function next({ receiveRequest }: Pick<WorkflowRequestContext, "receiveRequest">): Promise<string> {
  return (await receiveRequest<string>("a")).value;
}

mail.work((_, task) => (task as AppTask).tenant);
mail.work(async (_, task) => {
  task = traced(task);
  note(task);
  const request: TaskRequest<number, string> = await task.receiveRequest("a");
  await request.reply(await next({ ...task }));
  // @ts-expect-error A wait with a timeout can return null.
  void (await task.receiveRequest("a", { timeoutMs: 1 })).value;
  return await task.step("send", (step) => {
    note(step);
    step = tracedStep(step);
    return step.key;
  });
});
mail.workBatch((items) => {
  items = unique(items);
  items.forEach(refuse);
  for (const { complete, input } of items) complete(input.toFixed());
});
queue.processBatch((messages) => {
  messages.forEach(refuse);
  return valuesOf(messages).map((value) => value.toFixed());
});

export function generic<In, Out>(type: TaskType<In, Out>, source: Queue<In>, run: (input: In) => Out): void {
  type.workBatch((items) => items.map((item) => run({ ...item }.input)));
  source.processBatch((messages) => messages.map(({ value }) => run(value)));
}
export async function firstDead<T>(source: Queue<T>): Promise<[string, T | null] | null> {
  for await (const { messageId, value } of source.deadLetters.list()) return [messageId, value];
  return null;
}

export const handWritten: WorkflowRequestContext = {
  ...older,
  receiveRequest: (name) => Promise.reject<never>(new Error(name)),
};
mock.method(handWritten, "receiveRequest");
export const name: Parameters<WorkflowRequestContext["receiveRequest"]>[0] = "a";
export const handlers: WorkerModule = { a: (_: number, task: WorkflowRequestContext) => next(task) };

export const steps = (task: WorkflowRequestContext) => ({ ...task, step: task.step.bind(undefined) });
export const leaked = (tasks: Tasks) => tasks.define("a", (_, task) => task.step("b", (step) => ({ task, step })));
