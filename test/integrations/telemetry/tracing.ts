/** Registers the OpenTelemetry SDK's tracing, as an application does. */
import { context, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from "@opentelemetry/core";
import { BatchSpanProcessor, type SpanExporter, type SpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";

export function registerTracing(...spanProcessors: SpanProcessor[]): void {
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
  context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
}

/** Registers tracing that exports only when it is flushed. */
export function registerUnflushedTracing(exporter: SpanExporter): void {
  registerTracing(new BatchSpanProcessor({ exporter, scheduledDelayMillis: 3_600_000 }));
}
