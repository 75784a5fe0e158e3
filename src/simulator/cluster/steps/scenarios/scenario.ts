/** A scenario is a small fixed workflow with its clients' actions and its invariants. It uses only the public API. */
import type { TaskHandle } from "../../../../client/work/tasks/handle.ts";
import type { RunningTask } from "../../../../client/work/tasks/run/workflow-context.ts";
import type { TaskOptions } from "../../../../client/work/tasks/store/options/options.ts";
import type { TaskDefinition } from "../../../../client/work/tasks/tasks.ts";
import type { ClientContext } from "../../recipes/client-context.ts";
import type { Instance } from "../history.ts";

export interface ScenarioInput {
  /** The index of the `Instance`. */
  readonly index: number;
  /** The messages that earlier continuations have received. */
  readonly received?: readonly number[];
}

export type ScenarioType = TaskDefinition<ScenarioInput, unknown>;

export interface ScenarioRun {
  readonly ctx: ClientContext;
  readonly type: ScenarioType;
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
  /** Whether `act` takes a failed task on to another state. */
  readonly repairsFailures?: boolean;
  handler(run: ScenarioRun): Promise<unknown>;
  /** One action of a client. It is called once more after the task has ended. */
  act?(ctx: ClientContext, handle: TaskHandle<unknown>, instance: Instance): Promise<void>;
  readonly outcome: RegExp;
  /** Must match the notes, each followed by a space. */
  readonly notes?: RegExp;
  /** Yields further violations. `skewMs` is the largest difference between two wall clocks. */
  check?(instance: Instance, run: { readonly all: readonly Instance[]; readonly skewMs: number }): Iterable<string>;
}

export const INJECTED = "injected failure";
