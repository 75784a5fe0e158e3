/** Uses of a handler's context as a user of 0.1 writes them. `types.test.ts` only compiles this file. */
import type { TaskContext, TaskType, WorkerModule } from "quorate";

interface LoggedTask extends TaskContext {
  readonly log: { info(text: string): void };
}
declare const mail: TaskType<string, void>;
declare const logged: TaskContext<never> & Pick<LoggedTask, "log">;
declare function use(task: TaskContext): void;
declare function stateOf<State>(task: TaskContext<State>): State;
declare function withTenant<Task extends TaskContext>(task: Task): Task & { tenant: string };
declare function hasTenant(task: TaskContext): task is TaskContext & { tenant: string };

mail.work<Date>((_, task) => void stateOf(task).getTime());
mail.work((_, task) => {
  const { id, ...rest } = task;
  const partial: Partial<typeof task> = { id };
  const omitted: Omit<typeof task, "id"> = rest;
  const name: keyof typeof task = "attempt";
  use({ ...task, ...partial, attempt: task[name] + omitted.attempt });
  use(Object.assign(task, { tenant: withTenant(task).tenant }));
  use(Object.freeze(new Proxy(task, {})));
  void (hasTenant(task) ? task.tenant : task.id);
  task = withTenant({ ...task });
  use(task);
});
// @ts-expect-error Without a cast, the context is not the application's type.
mail.work((_, task: LoggedTask) => use(task));

const handlers = { mail: (to: string, task) => to + task.id } satisfies WorkerModule;
handlers.mail("a", logged);
