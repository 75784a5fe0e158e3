/** The metrics and spans of one `partitions.call()` or `partitions.run()`. Keys are never recorded. */
import type { Attributes, Context, Span } from "@opentelemetry/api";
import type { Clock } from "../../environment.ts";
import { errorType } from "./attributes.ts";
import { partitionCounters, type RepetitionReason } from "./counters.ts";
import { CALL_TIME, CALLBACK_TIME, KEY_WAIT, OWNER_WAIT, type Timing } from "./instruments.ts";
import { TimingSeries, timingTarget } from "./meter.ts";
import { activeContext, guarded, registry, runIn, SCOPE, withSpan } from "./registry.ts";
import { endAfter } from "./tracing.ts";

const NAME = "quorate.partitions.name";

export class PartitionCallTelemetry {
  readonly #clock: Clock;
  readonly #name: string;
  readonly #partition: number;
  readonly #startedAt: number;
  #span: Span | undefined;
  #hasStarted = false;

  constructor(clock: Clock, name: string, partition: number) {
    this.#clock = clock;
    this.#name = name;
    this.#partition = partition;
    this.#startedAt = clock.now();
  }

  /** Observes a routed call, with all its attempts. */
  call<T>(call: () => Promise<T>): Promise<T> {
    return this.#timed(CALL_TIME, () => this.#traced("route", call));
  }

  waitForOwner<T>(wait: () => Promise<T>): Promise<T> {
    const waiting = this.#timed(OWNER_WAIT, wait);
    const span = this.#span && this.#startSpan("wait", withSpan(activeContext(), this.#span));
    return span === undefined ? waiting : endAfter(span, () => waiting);
  }

  /** @param attempt the number of the attempt that follows */
  noteRepetition(reason: RepetitionReason, attempt: number): void {
    partitionCounters(this.#name).repetitions[reason] += 1;
    this.#addEvent("quorate.partitions.repetition", {
      "quorate.partitions.reason": reason,
      "quorate.attempt": attempt,
    });
  }

  /** Observes a call of `run()`, which must start its callback with `callback`. */
  run<T>(run: () => Promise<T>): Promise<T> {
    const running = this.#traced("run", run);
    if (timingTarget() === undefined) return running;
    running.catch((error: unknown) => {
      if (!this.#hasStarted) this.#record(KEY_WAIT, this.#startedAt, errorType(error));
    });
    return running;
  }

  callback<T>(run: () => Promise<T>): Promise<T> {
    this.#hasStarted = true;
    if (timingTarget() !== undefined) this.#record(KEY_WAIT, this.#startedAt);
    this.#addEvent("quorate.partitions.start");
    return this.#timed(CALLBACK_TIME, run);
  }

  #traced<T>(operation: string, run: () => Promise<T>): Promise<T> {
    if (registry().trace === undefined) return run();
    const parent = activeContext();
    const span = this.#startSpan(operation, parent);
    this.#span = span;
    return span === undefined ? run() : endAfter(span, () => runIn(withSpan(parent, span), run));
  }

  #startSpan(operation: string, parent: Context): Span | undefined {
    const attributes = { [NAME]: this.#name, "quorate.partitions.partition": this.#partition };
    return guarded(() =>
      registry().trace?.getTracer(SCOPE).startSpan(`${operation} ${this.#name}`, { attributes }, parent),
    );
  }

  #addEvent(name: string, attributes?: Attributes): void {
    if (this.#span !== undefined) guarded(() => this.#span?.addEvent(name, attributes));
  }

  #timed<T>(timing: Timing, run: () => Promise<T>): Promise<T> {
    if (timingTarget() === undefined) return run();
    const startedAt = this.#clock.now();
    const promise = run();
    promise.then(
      () => this.#record(timing, startedAt),
      (error: unknown) => this.#record(timing, startedAt, errorType(error)),
    );
    return promise;
  }

  #record(timing: Timing, startedAt: number, error?: string): void {
    const attributes = {
      [NAME]: partitionCounters(this.#name).name,
      ...(error !== undefined && { "error.type": error }),
    };
    guarded(() => new TimingSeries(timing, attributes).record(this.#clock.now() - startedAt));
  }
}
