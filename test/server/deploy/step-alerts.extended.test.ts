/** Lets promtool evaluate the shipped rules on the metrics of workers whose steps fail. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { missing, output } from "../../support/programs.ts";
import { setUp } from "../../workflows/fixture.ts";

const skip = missing({ name: "promtool", package: "prometheus", probe: ["promtool", "--version"] });
const RULES = join(import.meta.dirname, "../../../deploy/monitoring/alerts-overdue.yaml");

test("the alert fires for a step that keeps failing, but not for a burst or rare failures", { skip }, async (t) => {
  const { world, q, run } = setUp();
  const monitor = createMonitor(q);
  let [minute, calls] = [0, 0];
  const steps = {
    down: () => assert.ok(minute >= 15),
    burst: () => assert.ok(minute >= 4),
    'rare "\\\n': () => assert.ok(calls++ % 8 !== 0),
  };
  const names = Object.keys(steps);
  const type = q.tasks.define("order", (name, task) =>
    task.step(name, steps[name], { attempts: 99, retry: () => 50_000 }),
  );
  type.start();
  const series = new Map();
  for (; minute <= 22; minute++) {
    await run(type.submitAll([...names, names[2], names[2]].map((input) => ({ input }))));
    await world.advance(60_000);
    for (const [, name, value] of (await run(monitor.metrics())).matchAll(/^(quorate_step_.*) (\S+)$/gm))
      series.set(name, `${series.get(name) ?? ""} ${value}`);
  }
  assert.equal(series.size, 6);
  assert.equal(await output("promtool", ["check", "metrics"], { input: await run(monitor.metrics()) }), "");

  const alert = {
    exp_labels: { severity: "warning", quorate_task_type: "order", quorate_step_name: "down" },
    exp_annotations: {
      summary: "100% of the attempts of the step down in order fail. The dashboard shows the latest error.",
    },
  };
  const group = {
    interval: "1m",
    input_series: [...series].map(([name, values]) => ({ series: name, values })),
    alert_rule_test: Object.entries({ "7m": [], "12m": [alert], "22m": [] }).map(([time, alerts]) => ({
      alertname: "QuorateStepFailing",
      eval_time: time,
      exp_alerts: alerts,
    })),
  };
  const directory = mkdtempSync(join(tmpdir(), "quorate-alerts-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "test.yaml");
  writeFileSync(file, JSON.stringify({ rule_files: [RULES], tests: [group] }));
  assert.match(await output("promtool", ["test", "rules", file]), /SUCCESS/);
});
