/** Stubs and derived types as a user of 0.3 writes them. `types.test.ts` only compiles this file. */
import type {
  RetryOptions,
  RetryPolicy,
  TaskDefinition,
  TaskStepAttempt,
  Tasks,
  TaskType,
  WorkflowContext,
  WorkflowHandler,
} from "quorate";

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

declare const validated: TaskDefinition<string, number, unknown, Date>;
export const instantiated: ReturnType<typeof tasks.define<string, number, unknown, Date>> = validated;
export const plain: ReturnType<typeof tasks.define<string, { sent: string }>> = inferred;
export const annotated: TaskDefinition<string, number> = tasks.define("a", (input) => input.length);
export const bound: typeof mail.work = mail.work.bind(mail);
start(mail, (input) => input.length);

declare const Base: new () => TaskType<string, number>;
export class Logged extends Base {
  override work<State>(handler: WorkflowHandler<string, number, State>): ReturnType<typeof mail.work> {
    return super.work<State>((input, task) => handler(input.trim(), task));
  }
}

export const widened: TaskType<unknown, unknown>[] = [mail, inferred, validated];
export const picked: Pick<TaskType<unknown, unknown>, "work"> = mail;
export const structural: { work(handler: (input: string) => unknown): unknown } = mail;

declare function traced<In, Out, State>(handler: WorkflowHandler<In, Out, State>): WorkflowHandler<In, Out, State>;
declare function spied<F extends (...args: never[]) => unknown>(run: F): F & { calls: number };
mail.work(traced((input, task) => input.length + helper(task)));
mail.work(spied((input, task) => input.length + helper(task)));
mail.work<Date>((_, { state, ...rest }) => state?.getTime() ?? rest.attempt);
declare function identity<T>(input: T): Promise<T>;
tasks.type<string, string>("a").work(identity);
const stateful = tasks.define("a", (_, { state }: WorkflowContext<Date>) => state);
export const state: Promise<Date | null> = stateful.handle("a").result();

const stepContext: TaskStepAttempt = { key: "k", attempt: 1, signal: AbortSignal.abort() };
export const stepMocks: Pick<WorkflowContext, "step" | "onCancel"> = {
  step: async (key, run) => await run({ key, attempt: 1, signal: stepContext.signal }),
  onCancel: (_, run) => void run(stepContext),
};
stepMocks.step = async <T>(_: string, run: (step: TaskStepAttempt) => T | PromiseLike<T>) => await run(stepContext);
stepMocks.onCancel = (_: string, run: (step: TaskStepAttempt) => unknown) => void run(stepContext);
export const runsStep = (...[, run]: Parameters<WorkflowContext["step"]>): unknown => run(stepContext);
export const forwards: WorkflowContext["step"] = (name, run) => stepMocks.step(name, (step) => run({ ...step }));
// @ts-expect-error A step's context is still checked.
void stepMocks.step<number>("a", (step) => step.missing);
