/** Lets promtool evaluate the shipped rules on the metrics of workers that postpone their tasks. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../../src/core.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { attemptOf } from "../../../src/work/tasks/worker/attempt/handler-context.ts";
import { missing, output } from "../../support/programs.ts";
import { setUp } from "../../workflows/fixture.ts";

const skip = missing({ name: "promtool", package: "prometheus", probe: ["promtool", "--version"] });
const RULES = join(import.meta.dirname, "../../../deploy/monitoring/alerts-overdue.yaml");

test("alerts fire while tasks stay postponed, but not for a short deploy", { skip }, async (t) => {
  const { world, q, run } = setUp();
  const monitor = createMonitor(q);
  let minute = 0;
  for (const [name, code, fixedAt] of [
    ["changed", "CHANGED_PATH", 15],
    ["deployed", "CHANGED_PATH", 4],
    ["keyless", "ENCRYPTION_KEY_MISSING", 15],
  ]) {
    const reason = new QuorateError(code, GrpcStatus.failedPrecondition, "it cannot run here");
    const type = q.tasks.define(name, (_, task) => minute >= fixedAt || attemptOf(task).postpone(reason, 30_000));
    type.start();
    await run(type.submit(null));
  }
  const series = new Map();
  for (; minute <= 22; minute++) {
    await world.advance(60_000);
    for (const [, name, value] of (await run(monitor.metrics())).matchAll(/^(quorate_task_postponements.*) (\S+)$/gm))
      series.set(name, `${series.get(name) ?? ""} ${value}`);
  }
  assert.equal(await output("promtool", ["check", "metrics"], { input: await run(monitor.metrics()) }), "");

  const firing = {
    "7m": [],
    "12m": [
      '{alertname="QuorateTaskChangedPath",quorate_task_type="changed"}',
      '{alertname="QuorateTasksPostponed",quorate_task_type="keyless"}',
    ],
    "22m": [],
  };
  const group = {
    interval: "1m",
    input_series: [...series].map(([name, values]) => ({ series: name, values })),
    promql_expr_test: Object.entries(firing).map(([time, alerts]) => ({
      expr: 'count by (alertname, quorate_task_type) (ALERTS{alertstate="firing"})',
      eval_time: time,
      exp_samples: alerts.map((labels) => ({ labels, value: 1 })),
    })),
  };
  const directory = mkdtempSync(join(tmpdir(), "quorate-alerts-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "test.yaml");
  writeFileSync(file, JSON.stringify({ rule_files: [RULES], tests: [group] }));
  assert.match(await output("promtool", ["test", "rules", file]), /SUCCESS/);
});
