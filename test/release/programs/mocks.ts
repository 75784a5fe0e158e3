/** Typed mocks of `work()` and `define()` as a user of 0.1 writes them. `types.test.ts` only compiles this file. */
import { mock } from "node:test";
import type { TaskContext, TaskDefinition, TaskHandler, Tasks, TaskType, TaskWorker } from "quorate";

type Mail = TaskType<string, number>;
declare const mail: Mail;
declare const tasks: Tasks;
declare const worker: TaskWorker;
declare function contextWith<State>(): TaskContext<State>;
/** Has the signature of `mockImplementation` in Jest and Vitest. */
declare function implement<F extends (...args: never[]) => unknown>(
  mocked: F,
  body: (...args: Parameters<F>) => ReturnType<F>,
): void;
declare const mocked: Pick<Mail, "work"> & Pick<Tasks, "define">;
declare function capture<State>(handler: TaskHandler<string, number, State>): void;

mocked.work = (handler) => {
  void handler("a", contextWith());
  capture(handler);
  // @ts-expect-error The input is still checked.
  void handler(1, contextWith());
  return worker;
};
mocked.work = (handler, options) => mail.work(handler, options);
mocked.work = (...args) => mail.work(...args);
mocked.work = <State>(handler: TaskHandler<string, number, State>) => mail.work(handler);
mocked.define = <In, Out, State>(name: string, handler: TaskHandler<In, Out, State>) => tasks.define(name, handler);

export class FakeMail implements Pick<Mail, "work"> {
  work<State>(handler: TaskHandler<string, number, State>): TaskWorker {
    void handler("a", contextWith<State>());
    return worker;
  }
}

implement(mocked.work, (handler) => {
  void handler("a", contextWith());
  return mail.work(handler);
});
implement(mocked.define, (name, handler) => {
  void handler("a", contextWith());
  return tasks.define(name, handler);
});
for (const { arguments: args } of mock.method(mail, "work").mock.calls) {
  capture<unknown>(args[0]);
  void args[0]("a", contextWith());
}

export const derived: Parameters<Mail["work"]>[0] = (input, { attempt }) => input.length + attempt;
const inferred = tasks.define("a", (input: string, { state }: TaskContext<Date>) => state ?? input);
inferred satisfies TaskDefinition<string, Date | string, Date>;
// @ts-expect-error The result is still checked.
mail.work((input) => input);
// @ts-expect-error The context is still checked.
mail.work((_, task) => task.missing);

interface AppTask extends TaskContext {
  readonly tenant: string;
}
mail.work((_, task) => (task as AppTask).tenant.length);
mail.work((_, task) => (task as TaskContext & { tenant: string }).tenant.length);
tasks.define("a", (_, task) => (task as AppTask).tenant);
