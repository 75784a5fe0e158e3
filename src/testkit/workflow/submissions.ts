/** Finds the submissions that a handler makes outside its steps, and that nothing deduplicates. Every replay repeats them. */
import { AsyncLocalStorage } from "node:async_hooks";
import type { RunningTaskHandler } from "../../work/tasks/run/workflow-context.ts";
import type { SubmitOptions } from "../../work/tasks/store/options/options.ts";
import type { TaskType } from "../../work/tasks/task-type.ts";
import type { Attempt } from "../../work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/attempt/handler-context.ts";
import { differs } from "./verdicts.ts";

const REMEDY =
  "Use task.spawn() for a child that the workflow need not await, or task.call(). Otherwise give the submission an id that is the same in every run.";

type Handler = RunningTaskHandler<unknown, unknown>;

type Submitting = Pick<TaskType<unknown, unknown>, "name" | "submit" | "submitAll" | "run">;

interface Caller {
  readonly type: string;
  readonly attempt: Attempt<unknown>;
}

export class OutsideSubmissions implements Disposable {
  readonly #callers = new AsyncLocalStorage<Caller>();
  /** With the first such call of each. */
  readonly #found = new Map<Caller, string>();

  wrap(type: string, handler: Handler): Handler {
    return (input, task) =>
      this.#callers.run({ type, attempt: attemptOf(task) as Attempt<unknown> }, handler, input, task);
  }

  watch<Type extends Submitting>(type: Type): Type {
    for (const method of ["submit", "submitAll", "run"] as const) {
      const original = type[method];
      const watched = (...args: unknown[]): unknown => {
        const all = method === "submitAll" ? args[0] : [args[1]];
        const caller = this.#callers.getStore();
        const isOutside = caller !== undefined && caller.attempt.steps?.functions.scope === undefined;
        if (isOutside && Array.isArray(all) && all.some(isRepeatable) && !this.#found.has(caller))
          this.#found.set(caller, `${method}() of ${JSON.stringify(type.name)}`);
        return Reflect.apply(original, type, args);
      };
      Object.assign(type, { [method]: watched });
    }
    return type;
  }

  /**
   * Accepts them in a child without steps, which runs again only as a whole, like a step.
   * @param id that of the checked task
   * @throws QuorateError `WORKFLOW_DIFFERS`
   */
  requireNone(id: string): void {
    for (const [{ type, attempt }, call] of this.#found) {
      if (attempt.id !== id && attempt.steps === null) continue;
      const problem = `${JSON.stringify(type)} calls ${call} outside a step, with neither id nor unique, so each wait or crash after it submits another task`;
      throw differs("in a replay", problem, REMEDY);
    }
  }

  [Symbol.dispose](): void {
    this.#callers.disable();
  }
}

function isRepeatable(options: SubmitOptions | undefined): boolean {
  return (options?.id ?? options?.unique?.key) === undefined;
}
