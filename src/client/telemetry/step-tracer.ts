/**
 * Traces the durable steps of one run of a task handler. A wait outlives the run and often the process, so its span is
 * created when it ends, with its stored times. Until then, an event on the suspended run's span names it.
 */
import type { Attributes, Context, Span } from "@opentelemetry/api";
import { activeContext, guarded, registry, runIn, SCOPE, spanOf, withSpan } from "./registry.ts";
import { ERROR, endAfter, type Processing, processingIn } from "./tracing.ts";

export interface TracedStep {
  readonly kind: string;
  readonly name: string;
  readonly occurrence: number;
  readonly state: string;
  readonly startedAt: number;
  readonly finishedAt?: number | undefined;
  readonly dueAt?: number | undefined;
  readonly child?: { readonly type: string; readonly id: string } | undefined;
  readonly error?: { readonly name: string; readonly message: string; readonly code?: string | undefined } | undefined;
}

/** SDKs keep 128 events per span by default, and the handler may have added its own. */
const MAX_WAIT_EVENTS = 32;

export class StepTracer {
  #processing: Processing;
  /** The span in which the handler was called, and which stays active in it. */
  readonly #firstSpan: Span;

  private constructor(processing: Processing) {
    this.#processing = processing;
    this.#firstSpan = processing.span;
  }

  /** Returns null unless the caller runs within a `process` span. */
  static forActiveHandler(): StepTracer | null {
    const processing = registry().trace && processingIn(activeContext());
    return processing === undefined ? null : new StepTracer(processing);
  }

  /** Called within the `process` span in which a cached run continues. */
  continueInActiveSpan(): void {
    this.#processing = processingIn(activeContext()) ?? this.#processing;
  }

  /** Runs the function of a step with its span active. */
  run<T>(step: TracedStep, run: () => T): Promise<Awaited<T>> {
    const active = activeContext();
    const parent = spanOf(active) === this.#firstSpan ? withSpan(active, this.#processing.span) : active;
    const span = this.#startSpan(step, parent);
    return endAfter(span, async (): Promise<Awaited<T>> => await runIn(span ? withSpan(parent, span) : parent, run));
  }

  /** Records a finished wait, as a sibling of the runs before and after it. */
  recordWait(step: TracedStep): void {
    const { parent, span: run } = this.#processing;
    const { state, error, startedAt, finishedAt = startedAt } = step;
    const span = this.#startSpan(step, spanOf(parent) ? parent : withSpan(parent, run), new Date(startedAt));
    guarded(() => {
      span?.setAttribute("quorate.step.state", state);
      if (error !== undefined) {
        span?.setStatus({ code: ERROR, message: error.message });
        span?.setAttribute("error.type", error.code ?? error.name);
      }
      // The two times may come from different workers' clocks.
      span?.end(new Date(Math.max(startedAt, finishedAt)));
    });
  }

  recordSuspension(waits: readonly TracedStep[]): void {
    const { span } = this.#processing;
    guarded(() => {
      span.setAttribute("quorate.task.suspended", true);
      for (const wait of waits.slice(0, MAX_WAIT_EVENTS)) span.addEvent("quorate.task.wait", attributesOf(wait));
    });
  }

  #startSpan(step: TracedStep, parent: Context, startTime?: Date): Span | undefined {
    return guarded(() => {
      const attributes = { ...this.#processing.attributes, ...attributesOf(step) };
      const options = startTime === undefined ? { attributes } : { attributes, startTime };
      return registry().trace?.getTracer(SCOPE).startSpan(`${step.kind} ${step.name}`, options, parent);
    });
  }
}

function attributesOf({ kind, name, occurrence, dueAt, child }: TracedStep): Attributes {
  return {
    "quorate.step.kind": kind,
    "quorate.step.name": name,
    "quorate.step.occurrence": occurrence,
    ...(dueAt !== undefined && { "quorate.step.due_at": new Date(dueAt).toISOString() }),
    ...(child && { "quorate.step.child.type": child.type, "quorate.step.child.id": child.id }),
  };
}
