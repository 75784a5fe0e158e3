/** Finds the ambiguous calls and retries that a worker would refuse. */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { checkRetry } from "../../work/tasks/admin/repair/retry.ts";
import { uncertainOwner } from "../../work/tasks/format/ambiguity.ts";
import { StepPromise } from "../../work/tasks/run/guesses/step-promise.ts";
import type { TaskGroup } from "../../work/tasks/run/workflow-context.ts";
import type { TaskTypeContext } from "../../work/tasks/store/type-context.ts";

/**
 * Reports the writes on a task's context while a step has no result. A worker refuses them only while the step's function
 * runs, and that of a test's fake ends at once.
 */
export function watchOwners<Context extends { readonly signal: AbortSignal }>(
  task: Context,
  report: (message: string) => void,
): Context {
  const open = new Map<unknown, string>();
  const watch = <T>(name: unknown, result: T): T => {
    if (result instanceof StepPromise) {
      open.set(result, String(name));
      result.whenSettled(() => open.delete(result));
    }
    return result;
  };
  const watchAdds = (group: TaskGroup<unknown>): TaskGroup<unknown> => ({
    ...group,
    add: (...args) => watch(args[0], group.add(...args)),
  });
  const get = (_: unknown, method: string | symbol): unknown => {
    const member: unknown = Reflect.get(task, method);
    if (typeof member !== "function") return member;
    return (...args: unknown[]): unknown => {
      const [step] = open.values();
      const isWrite = method === "effect" || method === "publish" || method === "append";
      if (isWrite && step !== undefined && !task.signal.aborted) report(uncertainOwner(method, args[0], step).message);
      const result: unknown = Reflect.apply(member, task, args);
      if (method === "group") return watchAdds(result as TaskGroup<unknown>);
      return method === "step" ? watch(args[0], result) : result;
    };
  };
  return new Proxy<Context>(task, { get });
}

/** Returns why a plain retry of a failed task would be refused, if it would. */
export async function retryRefusalOf(typeContext: TaskTypeContext, id: string): Promise<string | undefined> {
  using ctx = new OperationContext(typeContext.store.clock, {});
  try {
    await checkRetry(typeContext, id, { keepCheckpoint: false }, ctx);
    return undefined;
  } catch (error) {
    if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
    return (error as Error).message;
  }
}
