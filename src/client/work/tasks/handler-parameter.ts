/**
 * The types of the `handler` parameter of `work()`, `workBatch()` and `define()`.
 *
 * A caller's handler may use the whole `RunningTask`. A mock of these methods, however, calls the handler with a context
 * of its own, which lacks the members that were added after the mock was written. The methods therefore have one overload
 * for calls and another for mocks. A union of task types can use only an overload that is identical in all its members,
 * so a third one does not mention the input type.
 *
 * The first must take a plain function type. A conditional or generic one breaks inference through functions that wrap a
 * handler, or the assignment of a task type to an application's interface.
 */
// oxlint-disable typescript/no-explicit-any -- only `any` fits the contexts of all releases
import type { BatchResults } from "../batches/results.ts";
import type { HandlerArgument } from "../handler-argument.ts";
import type { RunningTask, WorkflowContext } from "./steps/workflow-context.ts";
import type { BatchContext, TaskInBatch } from "./worker/batch-task.ts";

/** Runs a task. The result is stored as JSON, or with the type's codec. `State` is the type of its checkpoints. */
export type RunningTaskHandler<In, Out, State = unknown> = (input: In, task: RunningTask<State>) => Promise<Out> | Out;

/**
 * Runs a task, and may use a `WorkflowContext`. Every `DurableHandler` is one.
 * @deprecated Use `RunningTaskHandler`. This type stays.
 */
export type WorkflowHandler<In, Out, State = unknown> = (
  input: In,
  context: WorkflowContext<State>,
) => Promise<Out> | Out;

/** A `RunningTaskHandler` in a call. Only declaration files need this name. */
export type HandlerParameter<In, Out, State, Use extends string> = (
  input: In,
  context: HandlerArgument<RunningTask<State>, Use>,
) => Promise<Out> | Out;

/** A `RunningTaskHandler` that a mock may call with any context. Only declaration files need this name. */
export type MockedHandler<In, Out, State> = <Context extends RunningTask<State> = any>(
  input: In,
  context: NoInfer<Context>,
) => Promise<Out> | Out;

/** A `TaskBatchHandler` in a call. Only declaration files need this name. */
export type TaskBatchParameter<In, Out, State, Use extends string> = (
  tasks: readonly HandlerArgument<TaskInBatch<In, Out, State>, Use>[],
  batch: BatchContext,
) => Promise<BatchResults<Out> | void> | BatchResults<Out> | void;

/** A `TaskBatchHandler` that a mock may call with any tasks. Only declaration files need this name. */
export type MockedTaskBatchHandler<In, Out, State> = <Task extends TaskInBatch<In, Out, State> = any>(
  tasks: readonly NoInfer<Task>[],
  batch: BatchContext,
) => Promise<BatchResults<Out> | void> | BatchResults<Out> | void;
