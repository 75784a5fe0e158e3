/** The real OpenTelemetry SDK with in-memory exporters, registered globally for one test. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { context, metrics, propagation, trace } from "@opentelemetry/api";
import {
  AggregationTemporality,
  type DataPoint,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from "@opentelemetry/sdk-metrics";
import { InMemorySpanExporter, type ReadableSpan, SimpleSpanProcessor } from "@opentelemetry/sdk-trace";
import { registerTracing } from "./tracing.ts";

export interface Sdk {
  readonly processor: SimpleSpanProcessor;
  spans(name: string): ReadableSpan[];
  /** Returns the finished span with this name, and asserts that there is exactly one. */
  span(name: string): ReadableSpan;
  points<T>(metric: string): Promise<DataPoint<T>[]>;
}

export function registerSdk(t: TestContext): Sdk {
  const exporter = new InMemorySpanExporter();
  const processor = new SimpleSpanProcessor({ exporter });
  registerTracing(processor);
  const reader = new PeriodicExportingMetricReader({
    exporter: new InMemoryMetricExporter(AggregationTemporality.DELTA),
    exportIntervalMillis: 3_600_000,
  });
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  t.after(() => {
    for (const api of [trace, context, propagation, metrics]) api.disable();
  });
  const spans = (name: string): ReadableSpan[] => exporter.getFinishedSpans().filter((span) => span.name === name);
  return {
    processor,
    spans,
    span(name) {
      assert.equal(spans(name).length, 1, `expected exactly one span named ${name}`);
      return spans(name)[0] as ReadableSpan;
    },
    async points<T>(metric: string) {
      const { resourceMetrics, errors } = await reader.collect();
      assert.deepEqual(errors, []);
      const all = resourceMetrics.scopeMetrics.flatMap((scope) => scope.metrics);
      return (all.find(({ descriptor }) => descriptor.name === metric)?.dataPoints ?? []) as DataPoint<T>[];
    },
  };
}

/** Runs `run` in a new span with the baggage entry `tenant=acme`. */
export function inRequest<T>(run: () => T): T {
  const parent = propagation.setBaggage(context.active(), propagation.createBaggage({ tenant: { value: "acme" } }));
  return trace.getTracer("test").startActiveSpan("request", {}, parent, (span) => {
    span.end();
    return run();
  });
}

export function assertChildren(parent: ReadableSpan, children: readonly ReadableSpan[], count: number): void {
  const { traceId, spanId } = parent.spanContext();
  assert.deepEqual(
    children.map((child) => [child.spanContext().traceId, child.parentSpanContext?.spanId]),
    Array.from({ length: count }, () => [traceId, spanId]),
  );
}
