/** A scenario is a small fixed workflow with its clients' actions and its invariants. It uses only the public API. */
import type { TaskHandle } from "../../../../work/tasks/handle.ts";
import type { RunningTask } from "../../../../work/tasks/run/workflow-context.ts";
import type { TaskOptions } from "../../../../work/tasks/store/options/options.ts";
import type { TaskDefinition } from "../../../../work/tasks/tasks.ts";
import type { ClientContext } from "../../recipes/client-context.ts";
import type { Instance } from "../history.ts";

export interface ScenarioInput {
  /** The index of the `Instance`. */
  readonly index: number;
  /** The messages that earlier continuations have received. */
  readonly received?: readonly number[];
  /** For an instance with several tasks: the depth of a descendant, or that the task depends on another. */
  readonly role?: number | "dependant";
}

export type ScenarioType = TaskDefinition<ScenarioInput, unknown>;

export interface ScenarioTypes {
  readonly type: ScenarioType;
  /** With `hasOtherType`, a second type with the same handler. Its name sorts first. */
  readonly otherType: ScenarioType;
}

export interface ScenarioRun extends ScenarioTypes {
  readonly ctx: ClientContext;
  readonly task: RunningTask;
  readonly input: ScenarioInput;
  readonly instance: Instance;
  readonly note: (text: string) => void;
  /** Returns a step function that notes `text` and takes some time. */
  readonly work: (text: string) => () => Promise<void>;
  /** Suspends the task briefly, so that its handler is replayed. */
  readonly suspend: () => Promise<unknown>;
}

export interface Scenario {
  readonly property: string;
  readonly options?: TaskOptions;
  /** Whether `act` submits the task. */
  readonly startsItself?: boolean;
  readonly hasOtherType?: boolean;
  /** Whether `act` takes a failed task on to another state. */
  readonly repairsFailures?: boolean;
  handler(run: ScenarioRun): Promise<unknown>;
  /** One action of a client. It is called once more after the task has ended. */
  act?(ctx: ClientContext, handle: TaskHandle<unknown>, instance: Instance, types: ScenarioTypes): Promise<void>;
  readonly outcome: RegExp;
  /** Must match the notes, each followed by a space. */
  readonly notes?: RegExp;
  /** Yields further violations. `skewMs` is the largest difference between two wall clocks. */
  check?(instance: Instance, run: { readonly all: readonly Instance[]; readonly skewMs: number }): Iterable<string>;
}

export const INJECTED = "injected failure";
