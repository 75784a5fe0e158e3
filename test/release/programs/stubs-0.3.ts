/** Stubs and derived types as a user of 0.3 writes them. `types.test.ts` only compiles this file. */
import type { RetryOptions, RetryPolicy, Tasks, TaskType, WorkflowContext, WorkflowHandler } from "quorate";

declare const tasks: Tasks;
declare const mail: TaskType<string, number>;
declare function helper(task: WorkflowContext): number;

const retry: RetryPolicy = { maxMs: 1, label: "slow" };
export const longestMs: number = retry.maxMs;
export const options: RetryOptions = retry;

export const derived: Parameters<typeof mail.work>[0] = async (input, task) => {
  task.onCancel("undo", ({ key }) => key.length);
  const { value } = await task.race({ reply: task.receive<number>(input) });
  // @ts-expect-error The context is still checked.
  task.patched(1);
  return value + helper(task) + (await task.step("send", ({ attempt }) => attempt, { attempts: 2 }));
};
mail.work(derived);

export function start<In, Out, State>(type: TaskType<In, Out>, handler: WorkflowHandler<In, Out, State>): void {
  type.work(handler);
  type.work<State>((input, task) => handler(input, { ...task, log: () => undefined }));
  tasks.define<In, Out, State>("a", handler).start();
}

const inferred = tasks.define("a", async (input: string, task) => ({ sent: await task.step("send", () => input) }));
export const sent: Promise<{ sent: string }> = inferred.handle("a").result();
// @ts-expect-error The input is inferred.
void inferred.submit(1);
