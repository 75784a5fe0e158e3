/** Stubs and derived types as a user of 0.4 writes them. `types.test.ts` only compiles this file. */
import { mock } from "node:test";
import type {
  Delivery,
  MessageBatchHandler,
  Queue,
  Sent,
  TaskBatchHandler,
  TaskType,
  TaskWorker,
  WorkflowHandler,
  WorkflowRequestContext,
} from "quorate";

type Handler<State = unknown> = (input: string, task: WorkflowRequestContext<State>) => number | Promise<number>;
/** Has the shape of `fn` in Jest and Vitest. */
declare function fn<F extends (...args: never[]) => unknown>(): (...args: Parameters<F>) => ReturnType<F>;
declare function traced<Args extends unknown[], Result>(run: (...args: Args) => Result): (...args: Args) => Result;
declare const mail: TaskType<string, number>;
declare const queue: Queue<string>;
declare const worker: TaskWorker<number>;
declare const context: WorkflowRequestContext;
declare const handlers: Handler[];

mail.work = (_: Handler) => worker;
mail.work = (_: Handler<Date>) => worker;
mail.work = (_: WorkflowHandler<string, number, Date>) => worker;
mail.work = <State>(handler: Handler<State>) => mail.work(handler);
mail.work = (handler) => {
  void handler("a", context);
  handlers.push(handler);
  return worker;
};
mail.work = fn<typeof mail.work>();
mail.work = mock.fn(mail.work.bind(mail));
mail.work = traced(mail.work.bind(mail));
mail.work.call(mail, (input, task) => task.step("a", () => input.length));
mail.work(traced((input, task) => input.length + task.attempt));
export const starts: (handler: Handler) => unknown = mail.work.bind(mail);
export const derived: Parameters<typeof mail.work>[0] = async (input, task) =>
  (await task.receiveRequest<number>(input)).value;
export const instantiated: Parameters<typeof mail.work<Date>>[0] = (_, { state }) => state?.getTime() ?? 0;
export const annotated: Parameters<typeof mail.work>[0][] = handlers;
handlers.map((handler) => mail.work(handler));

mail.workBatch = (_: TaskBatchHandler<string, number, Date>) => worker;
mail.workBatch = fn<typeof mail.workBatch>();
export const batch: Parameters<typeof mail.workBatch>[0] = (tasks) => tasks[0]?.complete(1);

queue.processBatch = (handler: MessageBatchHandler<Delivery<string>>) => queue.processBatch(handler);
queue.processBatch = fn<typeof queue.processBatch>();
queue.send = fn<typeof queue.send>();
queue.send = (...args) => queue.send(...args);
queue.send = traced(queue.send.bind(queue));
queue.sendAll = fn<typeof queue.sendAll>();
queue.deadLetters.list = fn<typeof queue.deadLetters.list>();
export const labelled: Promise<Sent & { label: string }> = queue.send<Sent & { label: string }>("a");

for (const { arguments: args } of mock.method(mail, "work").mock.calls) {
  void args[0]("a", { id: "1", tenant: "acme" });
  void args[0]("a", undefined);
}
export const recording: Pick<typeof mail, "work"> & { workers: TaskWorker<number>[] } = {
  workers: [],
  work() {
    return this.workers.find((started) => started !== worker) ?? worker;
  },
};
