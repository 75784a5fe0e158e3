/** The context of one call in a child. Its methods become requests to the worker. */
import { logTextOf } from "../../client/work/tasks/worker/log-text.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { type Kind, MEMBERS } from "../contexts.ts";
import { unpack } from "../packed-errors.ts";
import type { Outcome, Request, Run } from "../protocol.ts";
import { portable, refusal } from "../values.ts";

/** Further requests wait here, so that a handler that does not await them fills its own memory and not the worker's. */
const MAX_IN_FLIGHT = 128;

let lastId = 0;

export class RemoteContext {
  readonly context: Record<string, unknown>;
  readonly #send: (request: Request) => void;
  readonly #controller = new AbortController();
  readonly #pending = new Map<number, (outcome: Outcome) => void>();
  readonly #unsent: Request[] = [];
  #onIdle: (() => void) | undefined;
  #state: Outcome;
  #hasReadSignal = false;
  #hasEnded = false;

  constructor(kind: Kind, { fields, state }: Run, send: (request: Request) => void) {
    this.#send = send;
    this.#state = state;
    const { requests, notices, refused, remedy } = MEMBERS[kind];
    const context: Record<string, unknown> = { ...fields };
    const getter = (name: string, get: () => unknown): void => {
      // As in the worker, a spread copies only the signal of a step.
      Object.defineProperty(context, name, { get, configurable: true, enumerable: kind === "step" });
    };
    for (const name of requests) context[name] = this.#method(name);
    for (const name of notices) context[name] = (...args: unknown[]) => this.#notify(name, args);
    for (const name of refused) {
      context[name] = () => {
        throw refusal(`${kind}.${name}() is not available in a child process: ${remedy}`);
      };
    }
    getter("signal", () => {
      if (!this.#hasReadSignal) this.#notify("signal", []);
      this.#hasReadSignal = true;
      return this.#controller.signal;
    });
    if (kind === "message") getter("held", () => !this.#hasEnded && !this.#controller.signal.aborted);
    if (kind === "task") {
      getter("state", () => valueIn(this.#state));
      context["guard"] = { put: this.#method("guard.put"), delete: this.#method("guard.delete") };
    }
    this.context = context;
  }

  abort(reason: unknown): void {
    this.#controller.abort(reason);
  }

  onResponse(id: number, outcome: Outcome): void {
    this.#pending.get(id)?.(outcome);
    this.#pending.delete(id);
    const next = this.#unsent.shift();
    if (next !== undefined) this.#send(next);
    if (this.#pending.size === 0) this.#onIdle?.();
  }

  /** Refuses further requests, which would reach the next call's context, and waits for the earlier ones. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#pending.size === 0) return;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
  }

  #notify(method: string, values: readonly unknown[]): void {
    if (this.#hasEnded) return;
    const args = method === "log" ? values.map(logTextOf) : method === "effect" ? argumentsOf(method, values) : [];
    this.#send({ type: "request", method, args });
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
    const request = { type: "request", id: ++lastId, method, args: argumentsOf(method, args) } as const;
    if (this.#pending.size < MAX_IN_FLIGHT) this.#send(request);
    else {
      this.#unsent.push(request);
      if (method === "progress" || method === "checkpoint") this.#notify("heartbeat", []);
    }
    const value = valueIn(await new Promise<Outcome>((resolve) => this.#pending.set(request.id, resolve)));
    if (method === "checkpoint") this.#state = { value: args[0] };
    return value;
  }
}

function argumentsOf(method: string, args: readonly unknown[]): unknown[] {
  return args.map((value) => portable(value, `${method}(): value`, "convert"));
}

function valueIn(outcome: Outcome): unknown {
  if ("thrown" in outcome) throw unpack(outcome.thrown);
  return outcome.value;
}
