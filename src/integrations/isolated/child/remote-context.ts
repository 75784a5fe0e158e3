/** The context of one call in a child. Its methods become requests to the worker. */

import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { ClassRegistry } from "../../../shared/arguments/classes.ts";
import { asContext } from "../../../shared/arguments/context.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { pipe } from "../../../work/tasks/run/steps/pipe.ts";
import { REPEATED_WORK } from "../../../work/tasks/store/repeated-work.ts";
import { logTextOf } from "../../../work/tasks/worker/attempt/log-text.ts";
import { RUN_ID } from "../../../work/tasks/worker/attempt/run-id.ts";
import { type IsolatedStep, type Kind, MEMBERS } from "../contexts.ts";
import { unpack } from "../packed-errors.ts";
import type { Outcome, Run } from "../protocol.ts";
import { replicate, restore } from "../replicas.ts";
import { refusal } from "../values.ts";
import { Requests } from "./requests.ts";

const prototypes: Partial<Record<Kind, object>> = {};

export class RemoteContext {
  readonly context: Record<string, unknown>;
  readonly requests: Requests = new Requests();
  readonly #controller = new AbortController();
  readonly #classes: ClassRegistry;
  #state: Outcome;
  #hasReadSignal = false;
  #hasEnded = false;

  constructor(kind: Kind, { fields, state, runId, repeatedWork, info }: Run, classes: ClassRegistry) {
    this.#classes = classes;
    this.#state = state;
    const { requests, notices } = MEMBERS[kind];
    const context: Record<string, unknown> = Object.create((prototypes[kind] ??= refusedMethods(kind)));
    Object.assign(context, restore(fields, classes), { [RUN_ID]: runId, [REPEATED_WORK]: repeatedWork });
    const getter = (name: string, get: () => unknown): void => {
      const set = function (this: object, value: unknown): void {
        Object.defineProperty(this, name, { value, configurable: true, enumerable: true, writable: true });
      };
      // As in the worker, a spread copies only the signal of a step.
      Object.defineProperty(context, name, {
        get,
        set,
        configurable: true,
        enumerable: kind === "step",
      });
    };
    for (const name of requests) context[name] = this.#method(name);
    for (const name of notices) context[name] = (...args: unknown[]) => this.#notify(name, args);
    getter("signal", () => {
      if (!this.#hasReadSignal) this.#notify("signal", []);
      this.#hasReadSignal = true;
      return this.#controller.signal;
    });
    if (kind === "message") getter("held", () => !this.#hasEnded && !this.#controller.signal.aborted);
    if (kind === "step") {
      const step = context as IsolatedStep;
      step.pipe = (name, parts) => pipe(step, nodeClock, name, parts);
    }
    if (kind === "task") {
      getter("state", () => {
        // A replica is restored only once.
        this.#state = { value: valueIn(this.#state, classes) };
        return this.#state.value;
      });
      getter("info", () => () => {
        if (info !== undefined) return { ...info, labels: { ...info.labels } };
        throw refusal("task.info() is not available: pass the task's context, or mockTask(), to the isolated handler");
      });
      context["guard"] = { put: this.#method("guard.put"), delete: this.#method("guard.delete") };
    }
    this.context = asContext(context);
  }

  abort(reason: unknown): void {
    this.#controller.abort(reason);
  }

  /** Refuses further requests, which would reach the next call's context, and waits for the earlier ones. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    await this.requests.settled();
  }

  #notify(method: string, values: readonly unknown[]): void {
    if (this.#hasEnded) return;
    const args = method === "log" ? values.map(logTextOf) : method === "effect" ? values : [];
    this.requests.notify(
      method,
      args.map((each) => replicate(each, this.#classes)),
    );
  }

  #method(name: string): (...args: unknown[]) => Promise<unknown> {
    return (...args) => {
      const response = this.#request(name, args);
      // As in the worker, a handler need not await its reports.
      if (!name.startsWith("guard.")) response.catch(() => undefined);
      return response;
    };
  }

  async #request(method: string, args: readonly unknown[]): Promise<unknown> {
    if (this.#hasEnded) {
      const message = `isolated: ${method}() was called after its handler had ended: await the work that calls it`;
      throw new QuorateError("FENCED", GrpcStatus.failedPrecondition, message);
    }
    const value = valueIn(
      await this.requests.request(
        method,
        args.map((each) => replicate(each, this.#classes)),
      ),
      this.#classes,
    );
    if (method === "checkpoint") this.#state = { value: args[0] };
    return value;
  }
}

/** They are inherited, as in the worker, so that `{ step, ...task }` keeps the application's member. */
function refusedMethods(kind: Kind): object {
  const { refused, remedy } = MEMBERS[kind];
  const refuse = (name: string): never => {
    throw refusal(`${kind}.${name}() is not available in a child process: ${remedy}`);
  };
  return Object.fromEntries(refused.map((name) => [name, () => refuse(name)]));
}

function valueIn(outcome: Outcome, classes: ClassRegistry): unknown {
  if ("thrown" in outcome) throw unpack(outcome.thrown, classes);
  return restore(outcome, classes);
}
