/** Contexts for unit tests that call a handler or a step's function directly. Nothing is stored, replayed or retried. */

import { checkOptions, invalidArgument, type Spec, STRICT } from "../shared/arguments/check.ts";
import { asContext } from "../shared/arguments/context.ts";
import * as is from "../shared/arguments/rules.ts";
import { nodeClock } from "../shared/node/clock.ts";
import type { TaskMessages } from "../work/tasks/format/task/message-types.ts";
import { TASK_INFO } from "../work/tasks/format/task/task-info.ts";
import type { TaskReceiveOptions } from "../work/tasks/run/context.ts";
import { pipe } from "../work/tasks/run/steps/pipe.ts";
import type {
  ChildHandle,
  RunningStep,
  RunningTask,
  TaskGroup,
  TaskRequest,
  TaskStepOptions,
} from "../work/tasks/run/workflow-context.ts";
import { REPEATED_WORK, type RepeatedWork } from "../work/tasks/store/repeated-work.ts";

/** The members to replace in `mockTask`. A method whose result type the handler chooses may resolve to any value. */
export interface MockTaskOptions<State = unknown>
  extends Partial<Omit<RunningTask<State>, "step" | "receive" | "receiveRequest" | "call" | "spawn" | "group">> {
  step?(this: void, name: string, run: (step: RunningStep) => unknown, options?: TaskStepOptions): Promise<unknown>;
  receive?(this: void, name: string, options?: TaskReceiveOptions): Promise<unknown>;
  receiveRequest?(this: void, name: string, options?: TaskReceiveOptions): Promise<TaskRequest | null>;
  call?(this: void, ...args: Parameters<RunningTask["call"]>): Promise<unknown>;
  spawn?(this: void, ...args: Parameters<RunningTask["spawn"]>): Promise<ChildHandle<unknown>>;
  /** It may leave out the methods that the handler does not call. */
  group?(this: void, ...args: Parameters<RunningTask["group"]>): Partial<TaskGroup<unknown>>;
}

/**
 * Returns a task's context with every member of this version, and with `members` in place of the defaults.
 *
 * A step runs its function once, and passes its effects, outputs and log lines to the task's methods. `sleep` returns at
 * once, `patched` is true, `hasStep` is false, and `checkpoint` sets `state`. `receive`, `receiveRequest`, `call`, `spawn`,
 * `continueWith` and the methods of a `group` reject unless you replace them. The other writes do nothing. In a race,
 * `sleep` wins against a step.
 * @throws QuorateError `INVALID_ARGUMENT` for an unknown member
 * @example
 * ```ts
 * const result = await fulfil(order, mockTask({ receive: async () => "approved" }));
 * ```
 */
export function mockTask<State = unknown, Messages extends TaskMessages = TaskMessages>(
  members?: MockTaskOptions<State>,
): RunningTask<State, Messages> {
  const calls = new Map<string, number>();
  const task: RunningTask<State, Messages> = {
    ...sharedDefaults(),
    id: "task",
    fence: 1n,
    state: null,
    info: () => ({ key: null, labels: {}, priority: 5, submittedAt: 0, maxAttempts: 5 }),
    guard: { put: async () => undefined, delete: async () => undefined },
    dependencies: async () => [],
    checkpoint: async (state) => void Object.assign(task, { state }),
    progress: async () => undefined,
    heartbeat: () => undefined,
    async step(name, run) {
      const index = calls.get(name) ?? 0;
      calls.set(name, index + 1);
      const { id, signal, effect, publish, append, log } = task;
      return await run(mockStep({ key: `${id}/${name}/${index}`, signal, effect, publish, append, log }));
    },
    sleep: async () => undefined,
    race: race as RunningTask["race"],
    onCancel: () => undefined,
    patched: () => true,
    hasStep: () => false,
    receive: withoutDefault("receive"),
    receiveRequest: withoutDefault("receiveRequest"),
    call: withoutDefault("call"),
    spawn: withoutDefault("spawn"),
    group: defaultGroup,
    continueWith: withoutDefault("continueWith"),
  };
  Object.defineProperty(task, TASK_INFO, { get: () => task.info() });
  Object.defineProperty(task, REPEATED_WORK, { get: (): RepeatedWork => ({ name: task.id }) });
  return replaceMembers("mockTask", task, members);
}

function defaultGroup(): TaskGroup<unknown, never> {
  const reject = withoutDefault("group");
  async function* results(): AsyncGenerator<never, void, undefined> {
    yield await reject();
  }
  return { add: reject, settled: reject, cancel: reject, results };
}

/**
 * Returns a step's context with every member of this version, and with `members` in place of the defaults, which do nothing.
 * Only `pipe` works as in a worker, and calls `append`.
 * @throws QuorateError `INVALID_ARGUMENT` for an unknown member
 */
export function mockStep(members?: Partial<RunningStep>): RunningStep {
  const step: RunningStep = {
    ...sharedDefaults(),
    key: "step",
    pipe: (name, parts) => pipe(step, nodeClock, name, parts),
  };
  Object.defineProperty(step, REPEATED_WORK, { get: (): RepeatedWork => ({ name: step.key }) });
  return replaceMembers("mockStep", step, members);
}

function sharedDefaults(): Omit<RunningStep, "key" | "pipe"> {
  return {
    attempt: 1,
    signal: new AbortController().signal,
    effect: () => undefined,
    publish: async () => undefined,
    append: async () => undefined,
    log: () => undefined,
  };
}

function replaceMembers<Context extends object>(call: string, context: Context, members: object = {}): Context {
  const rules = Object.entries(context).map(([name, value]) => [
    name,
    typeof value === "function" ? is.callback : is.anything,
  ]);
  const spec: Spec<object> = { ...Object.fromEntries(rules), [STRICT]: true };
  const given = Object.entries(checkOptions(call, members, spec)).filter(([, value]) => value !== undefined);
  return asContext(Object.assign(context, Object.fromEntries(given)));
}

function withoutDefault(method: string): () => Promise<never> {
  const message = `mockTask: the handler called ${method}(), which has no default: give mockTask({ ${method} }), or run the handler on testCluster()`;
  return () => Promise.reject(invalidArgument(message));
}

function race(members: readonly Promise<unknown>[] | Readonly<Record<string, Promise<unknown>>>): Promise<unknown> {
  if (Array.isArray(members)) return Promise.race(members);
  return Promise.race(Object.entries(members).map(async ([winner, member]) => ({ winner, value: await member })));
}
