/** A cast of 0.1 to a member whose name the context has since gained. `types.test.ts` only compiles this file. */
import type { TaskContext, TaskType } from "quorate";

interface LoggedTask extends TaskContext {
  readonly log: { info(text: string): void };
}
declare const mail: TaskType<string, void>;
mail.work((_, task) => (task as LoggedTask).log.info("a"));
