/** Lets promtool evaluate the shipped rules on the metrics of partitions that are failing or have no owner. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { Fleet, untilAborted } from "../../coordination/partition-fleet.ts";
import { missing, output } from "../../support/programs.ts";

process.removeAllListeners("warning");
const skip = missing({ name: "promtool", package: "prometheus", probe: ["promtool", "--version"] });
const RULES = join(import.meta.dirname, "../../../deploy/monitoring/alerts-overdue.yaml");
const FIXED_AT = { down: 240_000, burst: 30_000 };

/** Scrapes for 6 minutes, and checks that only the set "down" has the alert, in the second and third minute. */
async function checkAlert(t, fleet, q, { alertname, summary, quietAt }) {
  const [monitor, series] = [createMonitor(q), new Map()];
  for (let scrapes = 0; scrapes < 24; scrapes++) {
    await fleet.advance(15_000);
    for (const [, name, value] of (await fleet.runUntil(monitor.metrics())).matchAll(/^(quorate_part.*) (\S+)$/gm))
      series.set(name, `${series.get(name) ?? ""} ${value}`);
  }
  assert.equal(await output("promtool", ["check", "metrics"], { input: await fleet.runUntil(monitor.metrics()) }), "");

  const alert = {
    exp_labels: { severity: "critical", quorate_partitions_name: "down" },
    exp_annotations: { summary },
  };
  const group = {
    interval: "15s",
    input_series: [...series].map(([name, values]) => ({ series: name, values })),
    alert_rule_test: Object.entries({ [quietAt]: [], "2m": [alert], "3m": [alert], "6m": [] }).map(
      ([time, alerts]) => ({
        alertname,
        eval_time: time,
        exp_alerts: alerts,
      }),
    ),
  };
  const directory = mkdtempSync(join(tmpdir(), "quorate-alerts-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "test.yaml");
  writeFileSync(file, JSON.stringify({ rule_files: [RULES], tests: [group] }));
  assert.match(await output("promtool", ["test", "rules", file]), /SUCCESS/);
}

test("the alert fires while handlers keep failing, but not for half a minute of failures", { skip }, async (t) => {
  const fleet = new Fleet();
  const { q, store } = fleet.connect();
  const startedAt = store.clock.now();
  for (const [name, fixedAt] of Object.entries(FIXED_AT)) {
    const isFixed = () => store.clock.now() - startedAt > fixedAt;
    void q.partitions(name, { count: 2 }).own((owned) => (isFixed() ? untilAborted(owned) : assert.fail()));
  }
  const summary = "The handlers of 2 partitions of down keep failing. The dashboard shows their process and error.";
  await checkAlert(t, fleet, q, { alertname: "QuoratePartitionsFailing", summary, quietAt: "1m" });
});

test("the alert fires while partitions have no owner, but not for half a minute without one", { skip }, async (t) => {
  const fleet = new Fleet();
  const { q, sleep } = fleet.connect();
  for (const [name, fixedAt] of Object.entries(FIXED_AT)) {
    await fleet.runUntil(q.kv.put(`partitions/${name}//count`, "2"));
    void sleep(fixedAt).then(() => q.partitions(name, { count: 2 }).own(untilAborted));
  }
  const summary = "2 partitions of down have no owner. `quorate partitions list` shows the processes that have joined.";
  await checkAlert(t, fleet, q, { alertname: "QuoratePartitionsUnowned", summary, quietAt: "45s" });
});
