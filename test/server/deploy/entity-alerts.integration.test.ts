/** Lets promtool evaluate the shipped rules on the metrics of entities whose alarms and messages wait or fail. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { MINUTE, setUp } from "../../entities/world.ts";
import { missing, output } from "../../support/programs.ts";

process.removeAllListeners("warning");
const skip = missing({ name: "promtool", package: "prometheus", probe: ["promtool", "--version"] });
const RULES = ["alerts.yaml", "alerts-overdue.yaml"].map((file) =>
  join(import.meta.dirname, "../../../deploy/monitoring", file),
);

test("each problem of entities fires one alert, and a short failure or a distant alarm none", { skip }, async (t) => {
  const { world, run, connect } = setUp();
  const { q, store } = connect();
  const [monitor, series, startedAt] = [createMonitor(q), new Map(), store.clock.now()];
  const define = (name, ring = () => undefined) => {
    const type = q.entities.define(name, {
      initial: () => 0,
      methods: {
        arm: (entity, delayMs) => entity.setAlarm("ring", { delayMs }),
        send: (entity) => entity.send(type, "other").fail(),
        fail: () => assert.fail(),
      },
      alarms: { ring },
    });
    return type;
  };
  const [broken, thrower] = [define("broken", () => assert.fail()), define("thrower")];
  const deployed = define("deployed", () => assert.ok(store.clock.now() - startedAt > MINUTE));
  for (const type of [broken, thrower, deployed]) type.start();
  for (const type of [broken, deployed, define("unattended")]) await run(type.get("k").arm(1_000));
  await run(
    define("distant")
      .get("k")
      .arm(60 * MINUTE),
  );
  await run(q.tasks.type("fire/alarms").submit(null));
  for (let scrapes = 0; scrapes < 40; scrapes++) {
    if (scrapes === 5) await run(thrower.get("k").send());
    await world.advance(30_000);
    for (const [, name, value] of (await run(monitor.metrics())).matchAll(/^(quorate_(?!.*_bucket)\S+) (\S+)$/gm))
      series.set(name, `${series.get(name) ?? "_ ".repeat(scrapes)} ${value}`);
  }
  assert.equal(await output("promtool", ["check", "metrics"], { input: await run(monitor.metrics()) }), "");

  const firing = [
    'alertname="QuorateEntitiesFailing", quorate_entity_type="broken"',
    'alertname="QuorateEntitiesOverdue", quorate_entity_type="unattended"',
    'alertname="QuorateEntityMessagesFailed", quorate_entity_type="thrower"',
    'alertname="QuorateTasksUnserved", quorate_task_type="fire/alarms"',
    'alertname="QuorateTasksWaiting", quorate_task_type="fire/alarms"',
  ];
  const ever = 'max_over_time(ALERTS{alertstate="firing", alertname!="QuorateWorkersDown"}[20m])';
  const group = {
    interval: "30s",
    input_series: [...series].map(([name, values]) => ({ series: name, values })),
    promql_expr_test: [
      {
        expr: `count by (alertname, quorate_entity_type, quorate_task_type) (${ever})`,
        eval_time: "19m",
        exp_samples: firing.map((labels) => ({ labels: `{${labels}}`, value: 1 })),
      },
    ],
  };
  const directory = mkdtempSync(join(tmpdir(), "quorate-alerts-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "test.yaml");
  writeFileSync(file, JSON.stringify({ rule_files: RULES, tests: [group] }));
  assert.match(await output("promtool", ["test", "rules", file]), /SUCCESS/);
});
