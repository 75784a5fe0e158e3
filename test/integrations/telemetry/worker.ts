/**
 * Runs the task "remote" that another process left in a data directory, and prints the trace ID and the parent span ID
 * of the handler's span.
 */
import { trace } from "@opentelemetry/api";
import type { Span } from "@opentelemetry/sdk-trace";
import { start } from "../../../src/index.ts";
import { registerTracing } from "./tracing.ts";

registerTracing();
await using q = await start({ dataDir: String(process.argv[2]) });
const type = q.tasks.define("remote", () => {
  const span = trace.getActiveSpan() as Span;
  return `${span.spanContext().traceId} ${span.parentSpanContext?.spanId}`;
});
const worker = type.start();
console.log(await type.handle("1").result());
await worker.drain();
