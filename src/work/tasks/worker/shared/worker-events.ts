/**
 * Defines and emits the events of a task worker. The client also runs outside Node, so this does not use
 * `EventEmitter`.
 */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { outsideHoldScope } from "../../../../client/context/hold-scope.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { HandlerState } from "../../../handlers/handler-state.ts";
import type { TaskStepFailed } from "../../run/failure-event.ts";
import type { ActivityRecorder } from "./activity-recorder.ts";

/** Emitted after a task's result is committed. */
export interface TaskCompleted<Out = unknown> {
  readonly type: string;
  readonly id: string;
  readonly attempt: number;
  /** The handler's return value. */
  readonly result: Out;
}

/** Emitted after the failure of an attempt or a task is committed. */
export interface TaskFailed {
  readonly type: string;
  readonly id: string;
  /** 0 if the task failed without starting. */
  readonly attempt: number;
  readonly reason: string;
  /** The thrown value, or a `TASK_FAILED` error if nothing was thrown. */
  readonly error: unknown;
  /** False if the task is now in the `failed` state. */
  readonly willRetry: boolean;
}

/** The events of `TaskWorker`, by name. */
export interface TaskWorkerEvents<Out = unknown> {
  readonly completed: TaskCompleted<Out>;
  readonly failed: TaskFailed;
  readonly stepFailed: TaskStepFailed;
}

type EventName = keyof TaskWorkerEvents;
type Listener<Name extends EventName> = (event: TaskWorkerEvents[Name]) => unknown;

export class WorkerEvents {
  readonly #listeners: { [Name in EventName]: Set<Listener<Name>> } = {
    completed: new Set(),
    failed: new Set(),
    stepFailed: new Set(),
  };
  readonly #handlers: HandlerState;
  readonly #activity: ActivityRecorder;

  constructor(handlers: HandlerState, activity: ActivityRecorder) {
    this.#activity = activity;
    this.#handlers = handlers;
  }

  on<Name extends EventName>(name: Name, listener: Listener<Name>): void {
    check("worker.on", name, listener);
    this.#listeners[name].add(listener);
  }

  off<Name extends EventName>(name: Name, listener: Listener<Name>): void {
    check("worker.off", name, listener);
    this.#listeners[name].delete(listener);
  }

  /** Calls the listeners, and logs a task's final failure. */
  emit<Name extends "completed" | "failed">(name: Name, event: TaskWorkerEvents[Name]): void {
    this.#activity.count("willRetry" in event ? (event.willRetry ? "retried" : "failed") : "done");
    if ("willRetry" in event && !event.willRetry)
      this.#handlers.failureLog.report("task", event, this.#listeners.failed.size > 0);
    this.#notify(name, event);
  }

  emitStepFailed(event: TaskStepFailed): void {
    this.#activity.countStepFailure(event);
    this.#notify("stepFailed", event);
  }

  /** A listener's error is only a warning, because it must not change the outcome of a task. */
  #notify<Name extends EventName>(name: Name, event: TaskWorkerEvents[Name]): void {
    if (this.#listeners[name].size === 0) return;
    for (const listener of Array.from(this.#listeners[name])) {
      (async () => await outsideHoldScope(() => listener(event)))().catch((error: unknown) => {
        logOf(this.#handlers.clock).warnOnce(
          `a task worker's "${name}" listener threw ${reasonOf(error)}`,
          "QUORATE_LISTENER_ERROR",
        );
      });
    }
  }
}

function check(call: string, name: unknown, listener: unknown): void {
  is.oneOf("completed", "failed", "stepFailed")(name, call, "event");
  is.callback(listener, call, "listener");
}
