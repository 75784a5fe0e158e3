/**
 * The providers that the application registered through `@opentelemetry/api`.
 *
 * All 1.x copies of that package share their providers and the active span under global symbols. Reading those needs no
 * import, so the package stays optional in bundles and outside Node too, and no span is missed while a module loads.
 */
import type {
  Context,
  ContextManager,
  DiagLogger,
  MeterProvider,
  Span,
  TextMapPropagator,
  TracerProvider,
} from "@opentelemetry/api";

export interface Registry {
  readonly trace?: TracerProvider;
  readonly metrics?: MeterProvider;
  readonly context?: ContextManager;
  readonly propagation?: TextMapPropagator;
  readonly diag?: DiagLogger;
}

const REGISTRY = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const EMPTY_REGISTRY: Registry = {};

/** The instrumentation scope of all spans and metrics. */
export const SCOPE = "quorate";

export function registry(): Registry {
  return (globalThis as { [REGISTRY]?: Registry })[REGISTRY] ?? EMPTY_REGISTRY;
}

function contextOf(values: Readonly<Record<symbol, unknown>>): Context {
  return {
    getValue: (key) => values[key],
    setValue: (key, value) => contextOf({ ...values, [key]: value }),
    deleteValue: (key) => contextOf({ ...values, [key]: undefined }),
  };
}

export const EMPTY_CONTEXT: Context = contextOf({});

export function spanOf(context: Context): Span | undefined {
  return context.getValue(SPAN) as Span | undefined;
}

export function withSpan(context: Context, span: Span): Context {
  return context.setValue(SPAN, span);
}

export function runIn<T>(context: Context, run: () => T): T {
  const manager = registry().context;
  return manager === undefined ? run() : manager.with(context, run);
}

/**
 * Runs a call into the SDK. If it throws, logs the error and returns undefined, because a faulty span processor or
 * propagator must not fail the operation that it observes.
 */
export function guarded<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    registry().diag?.error("quorate: could not record telemetry", error);
    return undefined;
  }
}
