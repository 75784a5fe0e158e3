/** Mocks of the batch methods, `step()` and `cancel()` as a user of 0.3 writes them. `types.test.ts` only compiles this file. */
import { mock } from "node:test";
import type {
  BatchContext,
  BatchHandler,
  BatchTask,
  CallOptions,
  Delivery,
  Queue,
  TaskHandle,
  TaskStepAttempt,
  TaskType,
  TopicGroup,
  TopicMessage,
  WorkflowContext,
} from "quorate";

/** Has the signature of `mockImplementation` in Jest and Vitest. */
declare function implement<F extends (...args: never[]) => unknown>(
  mocked: F,
  body: (...args: Parameters<F>) => ReturnType<F>,
): void;
declare function spied<F extends (...args: never[]) => unknown>(run: F): F & { calls: number };
declare function tasksWith<State>(): BatchTask<string[], State>[];
declare const batch: BatchContext;
declare const deliveries: Delivery<string[]>[];
declare const messages: TopicMessage<string[]>[];

declare const type: TaskType<string[], number>;
export const typeStub: Pick<typeof type, "workBatch"> = {
  workBatch(handler, options) {
    void handler(tasksWith(), batch);
    return type.workBatch(handler, options);
  },
};
typeStub.workBatch = (...args) => type.workBatch(...args);
typeStub.workBatch = <State>(handler: BatchHandler<string[], number, State>) => type.workBatch(handler);
implement(typeStub.workBatch, (handler) => {
  void handler(tasksWith(), batch);
  handler satisfies BatchHandler<string[], number>;
  return type.workBatch(handler);
});
for (const call of mock.method(type, "workBatch").mock.calls) void call.arguments[0](tasksWith(), batch);
export const typeHandler: Parameters<typeof type.workBatch>[0] = (items) =>
  items.map(({ input }) => input.findIndex((word) => word === ""));
type.workBatch(typeHandler);
type.workBatch(spied((items) => items.map(({ input }) => input.length)));
// @ts-expect-error The items are still checked.
type.workBatch((items) => items.map((item) => item.missing));

declare const queue: Queue<string[]>;
export const queueStub: Pick<typeof queue, "processBatch"> = {
  processBatch(handler, options) {
    void handler(deliveries);
    return queue.processBatch(handler, options);
  },
};
queueStub.processBatch = (...args) => queue.processBatch(...args);
queueStub.processBatch = (handler: (items: readonly Delivery<string[]>[]) => unknown) => queue.processBatch(handler);
implement(queueStub.processBatch, (handler) => {
  void handler(deliveries);
  handler satisfies (items: readonly Delivery<string[]>[]) => unknown;
  return queue.processBatch(handler);
});
for (const call of mock.method(queue, "processBatch").mock.calls) void call.arguments[0](deliveries);
export const queueHandler: Parameters<typeof queue.processBatch>[0] = (items) =>
  items.map(({ value }) => value.findIndex((word) => word === ""));
queue.processBatch(queueHandler);
queue.processBatch(spied((items) => items.map(({ value }) => value.length)));
// @ts-expect-error The items are still checked.
queue.processBatch((items) => items.map((item) => item.missing));

declare const group: TopicGroup<string[]>;
export const groupStub: Pick<typeof group, "processBatch"> = {
  processBatch(handler, options) {
    void handler(messages);
    return group.processBatch(handler, options);
  },
};
groupStub.processBatch = (...args) => group.processBatch(...args);
groupStub.processBatch = (handler: (items: readonly TopicMessage<string[]>[]) => unknown) =>
  group.processBatch(handler);
implement(groupStub.processBatch, (handler) => {
  void handler(messages);
  handler satisfies (items: readonly TopicMessage<string[]>[]) => unknown;
  return group.processBatch(handler);
});
for (const call of mock.method(group, "processBatch").mock.calls) void call.arguments[0](messages);
export const groupHandler: Parameters<typeof group.processBatch>[0] = (items) =>
  items.map(({ value }) => value.findIndex((word) => word === ""));
group.processBatch(groupHandler);
group.processBatch(spied((items) => items.map(({ value }) => value.length)));
// @ts-expect-error The items are still checked.
group.processBatch((items) => items.map((item) => item.missing));

declare const task: WorkflowContext;
declare const step: TaskStepAttempt;
implement(task.step, async (_, run) => await run(step));
implement(task.onCancel, (_, run) => void run(step));
for (const call of mock.method(task, "step").mock.calls) void call.arguments[1](step);
export const stepFunction: Parameters<typeof task.step<number>>[1] = ({ attempt }) => attempt;

declare const handle: TaskHandle<number>;
declare function cancel(options?: CallOptions): Promise<boolean>;
export const handleStub: Pick<typeof handle, "cancel"> = { cancel };
handleStub.cancel = (options) => cancel(options);
handleStub.cancel = (options?: CallOptions) => handle.cancel(options);
implement(handleStub.cancel, cancel);
mock.method(handle, "cancel", cancel);
