/** Scrapes a monitor for 35 virtual minutes, and lets promtool evaluate the shipped rules on those samples. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { addClient } from "../../jobs/program.ts";
import { missing, output } from "../../support/programs.ts";

const skip = missing({ name: "promtool", package: "prometheus", probe: ["promtool", "--version"] });
const ROOT = join(import.meta.dirname, "../../..");

test("the package lists the rules, and its configuration loads them", { skip }, async () => {
  assert.ok(JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")).files.includes("deploy/monitoring"));
  const report = await output("promtool", ["check", "config", join(ROOT, "deploy/monitoring/prometheus.yaml")]);
  assert.match(report, /alerts-overdue.yaml\s+SUCCESS/);
});

test("alerts fire for a long run, a missing worker and a missed schedule, and then resolve", { skip }, async (t) => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const monitor = createMonitor(q);
  const series = new Map([['quorate_schedule_unreadable{instance="cut off"}', Array(12).fill("1").concat("0")]]);
  const setUp = async () => {
    q.tasks.type("hung").work(() => new Promise(() => undefined));
    for (const type of ["hung", "hung", "keyed", "paused"])
      await q.tasks.type(type, { perKey: { concurrency: 1 } }).submit(null, { key: "a" });
    await q.tasks.type("paused").pause();
    await q.tasks.type("later").submit(null, { delayMs: 86_400_000, key: "a" });
    await q.schedules.put("report", { task: "keyed", everyMs: 120_000 });
  };
  await world.runUntil(setUp());
  const scrape = () => world.runUntil(monitor.metrics());
  for (let minute = 0; minute <= 35; minute++) {
    for (const [, name, value] of (await scrape()).matchAll(/^(quorate_.*) (\S+)$/gm))
      series.set(name, [...(series.get(name) ?? Array(minute).fill("_")), value]);
    if (minute === 10) {
      void q.schedules.run();
      q.tasks.type("keyed").work(() => null);
    }
    await world.advance(60_000);
  }
  assert.equal(await output("promtool", ["check", "metrics"], { input: await scrape() }), "");

  const firing = {
    "1m": [],
    "10m": [
      '{alertname="QuorateTasksUnserved",quorate_task_type="keyed"}',
      '{alertname="QuorateScheduleOverdue",quorate_schedule_name="report"}',
      '{alertname="QuorateSchedulesUnreadable"}',
    ],
    "15m": ['{alertname="QuorateScheduleMissed",quorate_schedule_name="report"}'],
    "35m": ['{alertname="QuorateTaskRunningLong",quorate_task_type="hung"}'],
  };
  const group = {
    interval: "1m",
    input_series: [...series].map(([name, values]) => ({ series: name, values: values.join(" ") })),
    promql_expr_test: Object.entries(firing).map(([time, alerts]) => ({
      expr: 'count by (alertname, quorate_task_type, quorate_schedule_name) (ALERTS{alertstate="firing"})',
      eval_time: time,
      exp_samples: alerts.map((labels) => ({ labels, value: 1 })),
    })),
  };
  const directory = mkdtempSync(join(tmpdir(), "quorate-alerts-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "test.yaml");
  writeFileSync(
    file,
    JSON.stringify({ rule_files: [join(ROOT, "deploy/monitoring/alerts-overdue.yaml")], tests: [group] }),
  );
  assert.match(await output("promtool", ["test", "rules", file]), /SUCCESS/);
});
