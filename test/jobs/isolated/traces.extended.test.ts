/** Traces across a worker and its child, with the real OpenTelemetry SDK in both. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { promisify } from "node:util";
import { trace } from "@opentelemetry/api";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { inRequest, registerSdk } from "../../integrations/telemetry/sdk.ts";
import { JOBS, newPath, serve, writeModule } from "./fixture.ts";

const MODULE = writeModule(`import { propagation, trace } from "${import.meta.resolve("@opentelemetry/api")}";
  export default () => {
    const attributes = { tenant: propagation.getActiveBaggage()?.getEntry("tenant").value };
    trace.getTracer("child").startSpan("render", { attributes }).end();
  };`);

/** An SDK that exports only when it is flushed. */
function preloadedSdk() {
  const file = newPath();
  const preload = writeModule(`import fs from "node:fs";
    import { registerUnflushedTracing } from "${import.meta.resolve("../../integrations/telemetry/tracing.ts")}";
    const rowOf = (span) => [span.spanContext().traceId, span.parentSpanContext?.spanId, span.attributes.tenant];
    const exporter = {
      export: (spans, done) => fs.writeFile(${JSON.stringify(file)}, JSON.stringify(spans.map(rowOf)), () => done({ code: 0 })),
    };
    registerUnflushedTracing(exporter);`);
  return { execArgv: ["--import", preload], spans: () => JSON.parse(readFileSync(file, "utf8")) };
}

for (const kind of ["task", "step"]) {
  test(`each ${kind} continues its own trace and baggage, and a child exports its spans before it ends`, async (t) => {
    registerSdk(t);
    const [{ execArgv, spans }, expected] = [preloadedSdk(), []];
    const handler = isolated(MODULE, { kind, execArgv, killAfterMs: 30_000 });
    const call = (tenant, context) => {
      const { traceId, spanId } = trace.getActiveSpan().spanContext();
      expected.push([traceId, spanId, tenant]);
      return handler(null, context);
    };
    const { run } = serve(t, kind === "task" ? call : (tenant, task) => task.step("a", (step) => call(tenant, step)));
    await inRequest(() => run("acme"));
    await run(null);
    await handler.close();
    assert.deepEqual(spans(), expected);
  });
}

test("a child inherits the SDK from --import, and exports its spans after its worker has exited", async () => {
  const { execArgv, spans } = preloadedSdk();
  const worker =
    writeModule(`import { isolated } from "${import.meta.resolve("../../../src/integrations/isolated/index.ts")}";
    await isolated(${JSON.stringify(MODULE)})(null, { signal: new AbortController().signal, checkpoint() {} });`);
  // The child shares the worker's output, so this waits for both.
  await promisify(execFile)(process.execPath, [...execArgv, worker]);
  assert.equal(spans().length, 1);
});

test("a child without an SDK runs a traced task", async (t) => {
  registerSdk(t);
  assert.equal(await inRequest(() => serve(t, isolated(JOBS)).run({ job: "echo", value: 1 })), 1);
});
