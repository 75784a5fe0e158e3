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
  TextMapPropagator,
  TracerProvider,
} from "@opentelemetry/api";
import type { InTrace } from "./in-trace.ts";

export interface Registry {
  readonly trace?: TracerProvider;
  readonly metrics?: MeterProvider;
  readonly context?: ContextManager;
  readonly propagation?: TextMapPropagator;
  readonly diag?: DiagLogger;
}

const REGISTRY = Symbol.for("opentelemetry.js.api.1");
const EMPTY_REGISTRY: Registry = {};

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

export function runIn<T>(context: Context, run: () => T): T {
  const manager = registry().context;
  return manager === undefined ? run() : manager.with(context, run);
}

/**
 * Runs `run` with no active span. Start a loop or a connection with it if that can outlive the call that needs it first:
 * it would otherwise add spans to that call's trace for ever. The timers of `nodeClock` need no such call.
 */
export function outsideTrace<T>(run: () => T): T {
  return runIn(EMPTY_CONTEXT, run);
}

/** Captures the caller's trace, for a request that a shared loop or a timer sends for that caller. */
export function currentTrace(): InTrace {
  const context = registry().context?.active();
  return context === undefined ? outsideTrace : (run) => runIn(context, run);
}
