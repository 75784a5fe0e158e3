/**
 * The method decorators. They record declarations by prototype and method name, not on the function, so that another
 * decorator can replace the function before or after them.
 */

import type {
  BatchOptions,
  ListedErrors,
  ProcessorOptions,
  ScheduleOptions,
  TaskWorkerOptions,
  When,
} from "../../index.ts";
import { checkOptions, invalidArgument, MISPLACED } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { batchOption } from "../../work/handlers/batches/declared.ts";
import { CONSUMER } from "../../work/queue/delivery/consumer-options.ts";
import { PROCESSING } from "../../work/queue/processor.ts";
import { QUEUE } from "../../work/queue/queue.ts";
import { checkSchedule } from "../../work/schedules/check-schedule.ts";
import { TASK } from "../../work/tasks/store/options/options.ts";
import { WORKER } from "../../work/tasks/worker/task-worker.ts";
import type { QueueRegistration, TaskRegistration } from "./options.ts";

/** Options of the worker and, unless `registerTask` lists the type, of the task type. The type argument has no effect. */
export interface ProcessTaskOptions<_Errors extends ListedErrors = ListedErrors>
  extends TaskWorkerOptions,
    Omit<TaskRegistration, "name"> {
  /** Makes the method a batch handler, with these options of `workBatch()`. */
  readonly batch?: BatchOptions;
}

/** Options of the processor and, unless `registerQueue` lists the queue, of the queue. */
export interface ProcessQueueOptions extends ProcessorOptions, Omit<QueueRegistration, "name"> {
  /** Makes the method a batch handler, with these options of `processBatch()`. */
  readonly batch?: BatchOptions;
}

/** The options of `q.schedules.put()`. The decorated method determines the task type. */
export type ScheduledOptions = When & Omit<ScheduleOptions, keyof When | "task">;

export type Declaration =
  | { readonly kind: "task"; readonly name: string; readonly options: ProcessTaskOptions }
  | { readonly kind: "queue"; readonly name: string; readonly options: ProcessQueueOptions }
  | { readonly kind: "schedule"; readonly name: string; readonly options: ScheduledOptions };

const declared = new WeakMap<object, Map<string | symbol, readonly Declaration[]>>();

/**
 * Runs the method for each task of a type. It receives the input and a `RunningTask`, and returns the task's result.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function ProcessTask(name: string, options?: ProcessTaskOptions): MethodDecorator {
  is.nameOf("task")(name, "@ProcessTask", "name");
  options = checkOptions("@ProcessTask", options, { ...TASK, ...WORKER, batch: batchOption, [MISPLACED]: {} });
  return declaring("@ProcessTask", { kind: "task", name, options });
}

/**
 * Runs the method for each message of a queue, as `queue.process()` does. It receives a `Delivery`.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function ProcessQueue(name: string, options?: ProcessQueueOptions): MethodDecorator {
  is.nameOf("queue")(name, "@ProcessQueue", "name");
  const spec = { ...QUEUE, codec: is.codec, ...CONSUMER, ...PROCESSING, batch: batchOption, [MISPLACED]: {} };
  return declaring("@ProcessQueue", { kind: "queue", name, options: checkOptions("@ProcessQueue", options, spec) });
}

/**
 * Runs the method on a schedule, as one task per occurrence however many instances run. The task type is that of the
 * method's `ProcessTask`, or else the schedule's name.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function Scheduled(name: string, options: ScheduledOptions): MethodDecorator {
  is.nameOf("schedule")(name, "@Scheduled", "name");
  if ("task" in Object(options)) {
    throw invalidArgument(
      `@Scheduled: the option task is not allowed: put @Scheduled on the task's @ProcessTask method`,
    );
  }
  checkSchedule({ ...options, task: name });
  return declaring("@Scheduled", { kind: "schedule", name, options });
}

function declaring(call: string, declaration: Declaration): MethodDecorator {
  return (prototype, method, descriptor) => {
    if (typeof prototype !== "object" || typeof descriptor?.value !== "function") {
      throw invalidArgument(
        `${call}(${JSON.stringify(declaration.name)}) is not on an instance method: move it to one, and compile with experimentalDecorators`,
      );
    }
    is.callback(descriptor.value, call, `the method ${String(method)}`);
    const methods = declared.get(prototype) ?? new Map<string | symbol, readonly Declaration[]>();
    declared.set(prototype, methods.set(method, [...(methods.get(method) ?? []), declaration]));
  };
}

/** Returns the declarations of each method, including inherited ones. A subclass's decorators replace its parent's. */
export function declarationsOf(prototype: object | null): ReadonlyMap<string | symbol, readonly Declaration[]> {
  if (prototype === null) return new Map();
  return new Map([...declarationsOf(Reflect.getPrototypeOf(prototype)), ...(declared.get(prototype) ?? [])]);
}
