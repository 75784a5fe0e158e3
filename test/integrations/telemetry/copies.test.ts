/** A monitor from another copy of the library than its client, as in a route of Next.js. */
import assert from "node:assert/strict";
import { registerHooks } from "node:module";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../../jobs/program.ts";

/** Evaluates `quorate/monitoring` and all that it imports again. */
async function loadCopy(name: string) {
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const resolved = next(specifier, context);
      return resolved.url.endsWith(".ts") ? { ...resolved, url: `${resolved.url}?${name}` } : resolved;
    },
  });
  return await import("../../../src/integrations/monitoring/index.ts").finally(() => hooks.deregister());
}

test("monitors of two other copies both report the client's backlog, outcomes and durations", async () => {
  const copies = [await loadCopy("a"), await loadCopy("b")];
  assert.notEqual(copies[0].createMonitor, copies[1].createMonitor);
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const monitors = copies.map(({ createMonitor }, index) => createMonitor(q, { stepDurations: index === 1 }));
  const type = q.tasks.define("greet", (_, task) => task.step("write", () => "Hello"));
  type.start();
  await world.runUntil(type.submit(null).then((handle) => handle.result()));
  for (const monitor of monitors) {
    const metrics = await world.runUntil(monitor.metrics());
    assert.match(metrics, /^quorate_task_ready\{.*"greet"\} 0$/m);
    assert.match(metrics, /^quorate_task_outcomes_total\{.*"done"\} 1$/m);
    assert.match(metrics, /^quorate_task_run_duration_seconds_count\{.*\} 1$/m);
    assert.match(metrics, /^quorate_step_duration_seconds_count\{.*"write".*\} 1$/m);
  }
  // The store of an earlier release's client has no link to its metrics.
  assert.throws(() => copies[0].createMonitor({ store: {} }), { code: "INVALID_ARGUMENT", message: /npm ls quorate/ });
});
