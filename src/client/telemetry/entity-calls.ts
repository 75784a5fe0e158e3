/** The metrics and spans of one entity type. They hold no key, and no error's message, which names the key. */
import type { Attributes } from "@opentelemetry/api";
import type { Clock } from "../../environment.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import { errorType } from "./attributes.ts";
import { type EntityCounters, entityCounters } from "./counters.ts";
import { ALARM_LATENESS, ENTITY_CALL_TIME, ENTITY_WAIT, ENTITY_WRITE_CALLS, type Timing } from "./instruments.ts";
import { TimingSeries, timingTarget } from "./meter.ts";
import { activeContext, guarded, registry, runIn, SCOPE, spanOf, withSpan } from "./registry.ts";
import { ERROR } from "./tracing.ts";

/** What a call waits for: this client's earlier calls, another client's claim, a prepared transaction, or a failing store. */
export type WaitReason = "queue" | "claim" | "transaction" | "store";

export interface ObservedCall {
  readonly inTrace: InTrace;
  /** Set while it waits for its first turn, if durations are recorded. */
  queuedAt: number | undefined;
}

export class EntityTelemetry {
  readonly counters: EntityCounters;
  readonly #clock: Clock;
  readonly #name: string;
  readonly #series = new Map<string, TimingSeries>();

  constructor(clock: Clock, name: string) {
    this.counters = entityCounters(name);
    this.#clock = clock;
    this.#name = name;
  }

  /** Observes a caller's call of a method. A method that has thrown counts as an error. */
  call<Reply extends object>(method: string, run: () => Promise<Reply>): Promise<Reply> {
    const { trace } = registry();
    if (trace === undefined && timingTarget() === undefined) return run();
    const [parent, startedAt] = [activeContext(), this.#clock.now()];
    const attributes = { "quorate.entity.type": this.#name, "quorate.entity.method": method };
    const span = guarded(() => trace?.getTracer(SCOPE).startSpan(`${method} ${this.#name}`, { attributes }, parent));
    const end = (error?: string): void =>
      guarded(() => {
        this.#record(ENTITY_CALL_TIME, this.#clock.now() - startedAt, "method", method, error);
        if (error !== undefined) span?.setStatus({ code: ERROR }).setAttribute("error.type", error);
        span?.end();
      });
    const running = span === undefined ? run() : runIn(withSpan(parent, span), run);
    running.then(
      (reply) => end("thrown" in reply ? errorType(reply.thrown) : undefined),
      (error: unknown) => end(errorType(error)),
    );
    return running;
  }

  /** Returns the `queuedAt` of a new call. */
  queuedAt(): number | undefined {
    return timingTarget() && this.#clock.now();
  }

  noteTurn(calls: readonly ObservedCall[]): void {
    if (timingTarget() === undefined) return;
    for (const call of calls) {
      if (call.queuedAt !== undefined) this.#record(ENTITY_WAIT, this.#clock.now() - call.queuedAt, "reason", "queue");
      call.queuedAt = undefined;
    }
  }

  notePause(calls: readonly ObservedCall[], reason: WaitReason, ms: number): void {
    this.#record(ENTITY_WAIT, ms, "reason", reason);
    addEvent(calls, "quorate.entity.wait", { "quorate.entity.reason": reason });
  }

  noteConflict(calls: readonly ObservedCall[]): void {
    this.counters.conflicts += 1;
    addEvent(calls, "quorate.entity.conflict");
  }

  /** @param lateness of each alarm that the write has stored, in milliseconds */
  noteWrite(calls: number, lateness: readonly number[]): void {
    this.#record(ENTITY_WRITE_CALLS, calls);
    for (const ms of lateness) this.#record(ALARM_LATENESS, ms);
  }

  #record(timing: Timing, value: number, label?: "method" | "reason", text = "", error?: string): void {
    if (timingTarget() === undefined) return;
    const id = `${timing.name} ${text} ${error}`;
    let series = this.#series.get(id);
    if (series === undefined) {
      series = new TimingSeries(timing, {
        "quorate.entity.type": this.counters.name,
        ...(label && { [`quorate.entity.${label}`]: text }),
        ...(error !== undefined && { "error.type": error }),
      });
      this.#series.set(id, series);
    }
    series.record(value);
  }
}

function addEvent(calls: readonly ObservedCall[], name: string, attributes?: Attributes): void {
  if (registry().trace === undefined) return;
  for (const { inTrace } of calls) guarded(() => inTrace(() => spanOf(activeContext())?.addEvent(name, attributes)));
}
