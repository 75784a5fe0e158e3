import type { Quorate } from "../../api/quorate.ts";
import type { Stored } from "../../client/codec/stored.ts";
import type { Classes } from "../../shared/arguments/classes.ts";
import type { TaskMessages } from "../../work/tasks/format/task/message-types.ts";
import type { TaskHandle } from "../../work/tasks/handle.ts";
import type { TaskHooks } from "../../work/tasks/run/hooks.ts";

/**
 * Defines the workflow and its children with `q.tasks.define()`, without starting them, and returns the workflow. It is
 * called once for each simulated process.
 * @param record reports a side effect. `key` is what must stay the same if it repeats, such as an idempotency key.
 */
export type DefineWorkflow<In, Out, Messages extends TaskMessages = TaskMessages> = (
  q: Quorate,
  record: (name: string, key?: unknown) => void,
) => { submit(input: In): Promise<TaskHandle<Out, In, Messages>> };

/** Options of `checkWorkflow`. */
export interface WorkflowCheckOptions<In, Out, Messages extends TaskMessages = TaskMessages> {
  readonly input: In;
  /** Acts as the workflow's client in each run, for example by sending messages. `sleep` waits in virtual time. */
  readonly drive?: (handle: TaskHandle<Out, In, Messages>, sleep: (ms: number) => Promise<void>) => unknown;
  /** The option `classes` of every client. */
  readonly classes?: Classes;
  /** The option `hooks` of every client. A crash ends their calls as `interrupted`, so that they release what they hold. */
  readonly hooks?: TaskHooks;
  /** Called before each run. Reset your fake services here. */
  readonly beforeRun?: () => unknown;
  /** The most steps and tasks in one run. Default: 200. */
  readonly maxSteps?: number;
  /** The most real time for one run, in ms. Default: 60,000. */
  readonly timeoutMs?: number;
  /** Defines the next version. It takes over at each crash point and during each wait, each in a run of its own. */
  readonly deploy?: DefineWorkflow<In, unknown>;
  /**
   * Also rejects if a new process changes a step's result or omits a side effect, even one as harmless as
   * `{ cached: true }`. With false, only if a value becomes `undefined`, `null` or `NaN`, and a permit around several
   * steps, or an entity's call that takes effect twice, is only a note. Default: true.
   */
  readonly strict?: boolean;
  /** Replaces the global `Date` during each run, so that handlers, steps and `drive` read virtual time. Default: true. */
  readonly virtualDate?: boolean;
}

/** How a workflow has ended. */
export type WorkflowOutcome<Out> =
  | { readonly state: "done"; readonly result: Stored<Out> }
  | { readonly state: "failed"; readonly reason: string }
  | { readonly state: "cancelled" };

/** A side effect that ran more than once in one run. */
export interface RepeatedEffect {
  /** The name of the step, or the name given to `record`. */
  readonly name: string;
  /** `step` is a step's whole function. The others were recorded inside or outside a step. */
  readonly kind: "step" | "inside" | "outside";
  /** The first crash that repeated it, or null if a replay or retry repeats it without a crash. */
  readonly crash: string | null;
}

/** What `checkWorkflow` has found for a workflow whose runs all agree. */
export interface WorkflowReport<Out> {
  readonly outcome: WorkflowOutcome<Out>;
  /** The steps and waits of the run without a crash, including those of children. */
  readonly steps: readonly string[];
  /** The points at which a worker was killed, each in a run of its own. */
  readonly crashes: readonly string[];
  /** With `deploy`: the points at which the next version took over. */
  readonly deploys?: readonly string[];
  /** The side effects that must be idempotent, each name once. */
  readonly repeated: readonly RepeatedEffect[];
  /** Explains each run that was not compared, because its crash used a task's last attempt or was not reached. */
  readonly notes: readonly string[];
}
