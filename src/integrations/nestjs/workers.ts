/** Starts the decorated handlers and the scheduler with the application, and drains them on shutdown. */

import { Logger } from "@nestjs/common";
import type { ModulesContainer } from "@nestjs/core";
import { endedPromise } from "../../client/context/background.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type { ProcessorOptions, Quorate, QuorateError, TaskType, TaskWorker, TaskWorkerOptions } from "../../index.ts";
import { invalidArgument, pick } from "../../shared/arguments/check.ts";
import type { Level } from "../../shared/arguments/log-entry.ts";
import * as is from "../../shared/arguments/rules.ts";
import { logSafely } from "../../shared/arguments/warning.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import type { ShutdownPolicy } from "../../work/handlers/attempts/life-cycle.ts";
import { declaredBatch } from "../../work/handlers/batches/declared.ts";
import { SharedLimit } from "../../work/handlers/shared-limit.ts";
import { CONSUMER } from "../../work/queue/delivery/consumer-options.ts";
import { PROCESSING } from "../../work/queue/processor.ts";
import { QUEUE } from "../../work/queue/queue.ts";
import { TASK } from "../../work/tasks/store/options/options.ts";
import { WORKER } from "../../work/tasks/worker/task-worker.ts";
import { discover, type Handler } from "./discovery.ts";
import type { ModuleSettings } from "./options.ts";
import { REGISTER_METHOD, registeredOptions } from "./registry.ts";

type AnyTaskType = TaskType<unknown, unknown>;
/** A task worker aborts its handlers when a drain times out. A processor must be told to. */
type Worker = Pick<TaskWorker, "drain" | "ended"> & { abortHandlers?(reason: QuorateError): void };

/** How long aborted tasks and messages get to return to their queue before the client closes. */
const REQUEUE_TIMEOUT_MS = 2_000;

/** What a drain timeout does, by `onShutdown` or else by the kind of handler. */
const AFTER_TIMEOUT = {
  requeue: "their work will run again",
  finish: "they continue until the client closes; then a last attempt fails, and any other runs again",
  task: "their work will run again, except that a last attempt that has used no signal, checkpoint or step continues, and fails when the client closes",
  queue:
    "their work will run again unless it finishes first, except that a last attempt continues, and fails when the client closes",
} as const;

export class Workers {
  readonly #q: Quorate;
  readonly #options: ModuleSettings;
  readonly #modules: ModulesContainer;
  readonly #logger = new Logger("QuorateModule");
  readonly #types = new Map<string, AnyTaskType>();
  readonly #running = new Map<Handler, Worker>();
  readonly #shutdown = new AbortController();
  readonly #total: SharedLimit | undefined;
  #scheduler: Promise<void> | undefined;

  constructor(q: Quorate, options: ModuleSettings, modules: ModulesContainer) {
    this.#q = q;
    this.#options = options;
    this.#modules = modules;
    if (options.totalConcurrency !== undefined)
      this.#total = new SharedLimit({ concurrency: options.totalConcurrency });
  }

  async onApplicationBootstrap(): Promise<void> {
    // A producer validates the handlers too, and an invalid one fails before any task is claimed.
    const { handlers, schedules } = discover(this.#modules);
    const starters = handlers.map((handler) => ({ handler, start: this.#prepare(handler) }));
    const { workers = true, scheduler = workers && schedules.size > 0 } = this.#options;
    if (workers) {
      for (const [name, options] of schedules) {
        // With the type instead of its name, `put` applies the schema and the codec to the input.
        await this.#q.schedules.put(name, { ...options, task: this.#types.get(options.task) as AnyTaskType });
      }
      // A signal can start the shutdown of an HTTP application while it initializes.
      if (this.#shutdown.signal.aborted) return;
      for (const { handler, start } of starters) {
        // `ended` stays unhandled: as outside Nest, a fatal error ends the process instead of leaving it without a worker.
        this.#running.set(handler, start());
        this.#log("info", handler, `Processing ${subjectOf(handler)} with ${handler.label}`);
      }
    }
    if (scheduler) {
      this.#scheduler = endedPromise(this.#q.store, this.#q.schedules.run({ signal: this.#shutdown.signal }));
    }
  }

  async onModuleDestroy(): Promise<void> {
    this.#shutdown.abort();
    const drained = [...this.#running].map(([handler, worker]) => this.#drain(handler, worker));
    this.#running.clear();
    await stayAlive(Promise.all(drained));
    await this.#waitBriefly(this.#scheduler);
  }

  /** Creates the handler's task type or queue, and returns the function that starts its worker. */
  #prepare(handler: Handler): () => Worker {
    const batch = declaredBatch(handler.label, handler.options);
    const callWithBatch = handler.call as (...args: unknown[]) => Promise<void>;
    if (handler.kind === "task") {
      // In a decorator, `onShutdown` is the worker's option, so a registered type allows it too.
      const { onShutdown: _, ...typeSpec } = TASK;
      const type = this.#q.tasks.type(handler.name, this.#sharedOptions(handler, typeSpec));
      this.#types.set(handler.name, type);
      const { sharedLimit = this.#total, ...options } = pick<TaskWorkerOptions>(handler.options, WORKER);
      const shared = sharedLimit && { sharedLimit };
      if (batch !== null) return () => type.workBatch(callWithBatch, { ...batch, ...shared });
      return () => type.work(handler.call, { ...options, ...shared });
    }
    const queue = this.#q.queue(handler.name, this.#sharedOptions(handler, { ...QUEUE, codec: is.codec }));
    const options = pick<ProcessorOptions>(handler.options, { ...CONSUMER, ...PROCESSING });
    if (batch !== null) return () => queue.processBatch(callWithBatch, { ...options, ...batch });
    return () => queue.process(handler.call, options);
  }

  /** Returns the options of the handler's task type or queue: the registered ones, or else the decorator's. */
  #sharedOptions(handler: Handler, spec: object): object {
    const own = pick<object>(handler.options, spec);
    const registered = registeredOptions(this.#modules, handler.kind, handler.name);
    if (registered === null || Object.keys(own).length === 0) return registered ?? own;
    throw invalidArgument(
      "QuorateModule: " +
        `${handler.label} sets ${Object.keys(own).join(", ")} of ${subjectOf(handler)}, which is also registered: ` +
        `move these options to QuorateModule.${REGISTER_METHOD[handler.kind]}(), so that producers use them too`,
    );
  }

  /** Never rejects, because Nest 11 skips the remaining shutdown hooks after an error. */
  async #drain(handler: Handler, worker: Worker): Promise<void> {
    const { drainTimeoutMs = 30_000 } = this.#options;
    const subject = subjectOf(handler);
    const notice = this.#q.store.clock.after(1_000, () => {
      this.#log("info", handler, `Waiting up to ${drainTimeoutMs} ms for the handlers of ${subject}`);
    });
    try {
      await worker.drain({ timeoutMs: drainTimeoutMs }).finally(() => notice.cancel());
    } catch (error) {
      if (hasCode(error, "TIMEOUT")) {
        worker.abortHandlers?.(error);
        this.#log(
          "warn",
          handler,
          `The handlers of ${subject} exceeded drainTimeoutMs (${drainTimeoutMs}): ${this.#effectOfTimeout(handler)}`,
        );
        await this.#waitBriefly(worker.ended);
      } else if (!hasCode(error, "CLOSED")) this.#log("error", handler, `Cannot drain ${subject}: ${reasonOf(error)}`);
    }
  }

  #effectOfTimeout({ kind, name, options }: Handler): string {
    const registered: { readonly onShutdown?: ShutdownPolicy } | null = registeredOptions(this.#modules, kind, name);
    return AFTER_TIMEOUT[options.batch?.onShutdown ?? options.onShutdown ?? registered?.onShutdown ?? kind];
  }

  #log(level: Level, { label }: Handler, message: string): void {
    const { logger } = this.#options;
    if (logger === undefined) this.#logger[level === "info" ? "log" : level](message);
    else logSafely(logger, level, { handler: label }, message);
  }

  async #waitBriefly(ended: Promise<void> | undefined): Promise<void> {
    if (ended === undefined) return;
    using ctx = new OperationContext(this.#q.store.clock, { timeoutMs: REQUEUE_TIMEOUT_MS });
    await stayAlive(Promise.allSettled([ctx.race(ended)]));
  }
}

function subjectOf({ kind, name }: Handler): string {
  return `${kind} ${JSON.stringify(name)}`;
}
