/** Access to the application's OpenTelemetry providers and spans. */
import type { Context, Span } from "@opentelemetry/api";
import { EMPTY_CONTEXT, registry } from "../../shared/tracing/context.ts";

export { EMPTY_CONTEXT, registry, runIn } from "../../shared/tracing/context.ts";

const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

/** The instrumentation scope of all spans and metrics. */
export const SCOPE = "quorate";

export function activeContext(): Context {
  return registry().context?.active() ?? EMPTY_CONTEXT;
}

export function spanOf(context: Context): Span | undefined {
  return context.getValue(SPAN) as Span | undefined;
}

export function withSpan(context: Context, span: Span): Context {
  return context.setValue(SPAN, span);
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
