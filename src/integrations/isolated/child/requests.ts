/** Flow control for the requests of one call. It works without the event loop, which a CPU-bound handler does not run. */

import { pack } from "../packed-errors.ts";
import type { Outcome, Request } from "../protocol.ts";
import type { Replica } from "../replicas.ts";
import { send } from "./channel.ts";

/** Further requests wait here, so that a handler that does not await them fills its own memory and not the worker's. */
const MAX_IN_FLIGHT = 128;
/** A handler that never yields reads no responses, so one request may exceed the limit this often. */
const EXCEED_EVERY_MS = 100;
/** The resolution of the timers that heartbeats reset. */
const HEARTBEAT_EVERY_MS = 1;

interface Queued extends PromiseWithResolvers<Outcome> {
  readonly method: string;
  args: Request["args"];
}

let lastId = 0;

export class Requests {
  readonly #inFlight = new Map<number, (outcome: Outcome) => void>();
  readonly #queue: Queued[] = [];
  #sentAt = 0;
  #heartbeatAt = Number.NEGATIVE_INFINITY;
  #onIdle: (() => void) | undefined;

  get isIdle(): boolean {
    return this.#inFlight.size === 0;
  }

  /** Sends a request that has no response. */
  notify(method: string, args: readonly Replica[]): void {
    if (method === "heartbeat" || method === "extend") {
      if (performance.now() - this.#heartbeatAt < HEARTBEAT_EVERY_MS) return;
      this.#heartbeatAt = performance.now();
    }
    send({ type: "request", method, args });
  }

  request(method: string, args: readonly Replica[]): Promise<Outcome> {
    let last = this.#queue.at(-1);
    // Readers may miss any report, and want the latest.
    if (method === "progress" && last?.method === method) last.args = args;
    else {
      last = { method, args, ...Promise.withResolvers<Outcome>() };
      this.#queue.push(last);
    }
    this.#sendQueued();
    if (this.#queue.length > 0 && (method === "progress" || method === "checkpoint")) this.notify("heartbeat", []);
    return last.promise;
  }

  onResponse(id: number, outcome: Outcome): void {
    this.#inFlight.get(id)?.(outcome);
    this.#inFlight.delete(id);
    this.#sendQueued();
    if (this.isIdle) this.#onIdle?.();
  }

  /** Resolves when every request has its response. */
  async settled(): Promise<void> {
    if (this.isIdle) return;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
  }

  #sendQueued(): void {
    while (this.#inFlight.size < MAX_IN_FLIGHT || performance.now() - this.#sentAt >= EXCEED_EVERY_MS) {
      const next = this.#queue.shift();
      if (next === undefined) return;
      try {
        send({ type: "request", id: ++lastId, method: next.method, args: next.args });
        this.#inFlight.set(lastId, next.resolve);
        this.#sentAt = performance.now();
      } catch (error) {
        next.resolve({ thrown: pack(error) });
      }
    }
  }
}
