/** One call of an isolated handler, in the worker: what the child receives, its requests, and its abort. */

import { AsyncResource } from "node:async_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import { ON_NOT_READY } from "../../client/context/snooze.ts";
import type { UnavailableError } from "../../client/context/unavailable.ts";
import { isError } from "../../errors.ts";
import { CLASSES, ClassRegistry } from "../../shared/arguments/classes.ts";
import { TASK_INFO, type TaskInfo } from "../../work/tasks/format/task/task-info.ts";
import { type RepeatedWork, repeatedWorkOf } from "../../work/tasks/store/repeated-work.ts";
import { runIdOf } from "../../work/tasks/worker/attempt/run-id.ts";
import { AbortWatch } from "./abort-watch.ts";
import { type Kind, MEMBERS } from "./contexts.ts";
import { MAX_TIMER_MS } from "./options.ts";
import { pack, unpack } from "./packed-errors.ts";
import type { Outcome, Request, Run } from "./protocol.ts";
import { instanceOf, replicate, restore } from "./replicas.ts";
import { activeTrace } from "./telemetry.ts";
import { portable } from "./values.ts";

export interface Context {
  readonly signal: AbortSignal;
  readonly [ON_NOT_READY]?: (error: Error) => void;
  readonly [TASK_INFO]?: TaskInfo;
  readonly [CLASSES]?: ClassRegistry;
  readonly [member: string]: unknown;
}

/** Bounds the repetitions of a call whose input ends every child before the handler starts. */
const MAX_DISPATCHES = 4;
/** The share of a task's time limit that it may spend without a child. */
const MAX_WAIT_SHARE = 0.25;

export class Call {
  readonly request: Run;
  readonly classes: ClassRegistry;
  /** Set by the pool while the call waits, and then by its child. */
  onAbort: (reason: unknown) => void = () => undefined;
  readonly #context: Context;
  readonly #outcome = Promise.withResolvers<unknown>();
  /** Without it, requests would run in the async context of the call that started the child. */
  readonly #scope = new AsyncResource("QuorateIsolatedCall");
  readonly #watch: AbortWatch;
  #aborted: { readonly reason: unknown } | null = null;
  #waitTimer: NodeJS.Timeout | undefined;
  #dispatches = 0;

  /** @throws if the context is already aborted, or the input cannot be sent */
  constructor(kind: Kind, input: unknown, context: Context) {
    const fields = Object.fromEntries(MEMBERS[kind].fields.map((name) => [name, context[name]]));
    const classes = (this.classes = context[CLASSES] ?? new ClassRegistry());
    this.request = {
      type: "run",
      input: portable(input, "input", (part) => instanceOf(part, classes)),
      fields: portable<never>(fields, kind, () => undefined),
      state: kind === "task" ? stateOf(context, classes) : { value: null },
      runId: kind === "task" ? runIdOf(context) : undefined,
      repeatedWork: withoutStore(repeatedWorkOf(context)),
      info: context[TASK_INFO],
      trace: activeTrace(),
    };
    this.#context = context;
    this.#watch = new AbortWatch(kind, context, (reason) => this.#abort(reason));
  }

  get result(): Promise<unknown> {
    return this.#outcome.promise;
  }

  get mayRepeat(): boolean {
    return this.#dispatches < MAX_DISPATCHES;
  }

  /** Calls `onTooLong` if the wait for a child could make the attempt time out. */
  limitWait(onTooLong: () => void): void {
    const ms = this.#watch.timeoutMs * MAX_WAIT_SHARE;
    if (ms <= MAX_TIMER_MS) this.#waitTimer = setTimeout(onTooLong, ms);
  }

  /** Ends a call that no child can take now. A step waits and runs again, even if its function catches the error. */
  refuse(error: UnavailableError): void {
    this.#context[ON_NOT_READY]?.(error);
    this.reject(error);
  }

  /** The death of a used child does not count against this call, because an earlier call may have caused it. */
  onDispatched(isNewChild: boolean): void {
    if (isNewChild) this.#dispatches++;
    clearTimeout(this.#waitTimer);
  }

  checkAborted(): void {
    this.#watch.check();
  }

  /** The handler cannot catch the error of a method that has no response, so that error ends the call. */
  notify(request: Request): void {
    try {
      this.#invoke(request);
    } catch (error) {
      this.#abort(error);
    }
  }

  async respond(request: Request): Promise<unknown> {
    return await this.#invoke(request);
  }

  settle(outcome: Outcome): void {
    try {
      if ("thrown" in outcome) throw unpack(outcome.thrown, this.classes);
      this.#outcome.resolve(restore(outcome, this.classes));
      this.#end();
    } catch (error) {
      this.reject(error);
    }
  }

  reject(error: unknown): void {
    this.#end();
    this.#outcome.reject(this.#aborted === null ? error : this.#aborted.reason);
  }

  #invoke({ method, args }: Request): unknown {
    const context = this.#context;
    // Reading the signal makes the attempt abortable, as it would without a child.
    if (method === "signal") return context.signal;
    if (method === "extend" && !("extend" in context)) return undefined;
    const owner = method.startsWith("guard.") ? (context["guard"] as Context) : context;
    const run = owner[method.replace("guard.", "")] as (...values: unknown[]) => unknown;
    return this.#scope.runInAsyncScope(run, owner, ...args.map((each) => restore(each, this.classes)));
  }

  #abort(reason: unknown): void {
    if (this.#aborted !== null) return;
    this.#aborted = { reason };
    this.#end();
    this.onAbort(reason);
  }

  #end(): void {
    clearTimeout(this.#waitTimer);
    this.#watch.stop();
  }
}

/** An unreadable checkpoint fails only a handler that reads it. */
function stateOf(context: Context, classes: ClassRegistry): Outcome {
  try {
    const state = context["state"];
    // Only checks the state. Unlike its copy, a replica keeps the fields of errors.
    portable(state, "task.state", (part) => isError(part) || classes.find(part));
    return replicate(state, classes);
  } catch (error) {
    return { thrown: pack(error) };
  }
}

function withoutStore(work: RepeatedWork | undefined): RepeatedWork | undefined {
  return work && { name: work.name, ...(work.task && { task: work.task }) };
}
