/** Checks `deploy/monitoring` with promtool, and with a real Prometheus that scrapes `quorate worker`. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { parseAllDocuments } from "yaml";
import { connect } from "../../../src/api/connect.ts";
import { quorate, RunningCommand } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { missing, output } from "../../support/programs.ts";

const skip =
  missing({ name: "prometheus", package: "prometheus", probe: ["prometheus", "--version"] }) ||
  missing({ name: "promtool", package: "promtool", probe: ["promtool", "--version"] });
const DEPLOY = join(import.meta.dirname, "../../../deploy/monitoring");
const shipped = (name: string): string => readFileSync(join(DEPLOY, name), "utf8");
const WAIT = { withinMs: 60_000, everyMs: 200 };

const HANDLERS = `export default {
  email: () => new Promise(() => {}),
  broken: { handler: () => { throw new Error("no paper"); }, attempts: 1 },
  sleepy: (_, task) => task.sleep("a day", 86_400_000),
};`;

test("promtool accepts the configuration, and the rules pass their tests", { skip }, async () => {
  assert.match(await output("promtool", ["check", "config", join(DEPLOY, "prometheus.yaml")]), /6 rules found/);
  assert.match(
    await output("promtool", ["test", "rules", join(import.meta.dirname, "alerts.promtool.yaml")]),
    /SUCCESS/,
  );
});

test("alerts fire for a growing backlog and for failures, but not for sleeping tasks", { skip }, async () => {
  await using stack = new AsyncDisposableStack();
  const cwd = stack.adopt(mkdtempSync(join(tmpdir(), "quorate-alerts-")), (path) => rmSync(path, { recursive: true }));
  const cluster = stack.adopt(await ClusterUnderTest.start({ size: 1 }), (each) => each.stop());
  const q = stack.use(await connect(cluster.endpoints));
  stack.defer(() => RunningCommand.killAll());

  const [deployment, scaler] = parseAllDocuments(shipped("autoscaling.yaml")).map((document) => document.toJS());
  const [{ args, livenessProbe, readinessProbe }] = deployment.spec.template.spec.containers;
  writeFileSync(join(cwd, "handlers.js"), HANDLERS);
  const options = { cwd, env: { QUORATE_ENDPOINTS: cluster.member(0).endpoint, QUORATE_DIAL_TIMEOUT: "20s" } };
  const localArgs = args.map((arg: string) => arg.replace("0.0.0.0", "127.0.0.1").replace("9464", "0"));
  const worker = new RunningCommand(localArgs, options);
  const [, port] = await worker.waitForOutput(/at http:\/\/127.0.0.1:(\d+)\nworking on/);
  const get = (path: string) => fetch(`http://127.0.0.1:${port}${path}`);
  const expectProbes = (...statuses: number[]) => {
    const probe = () =>
      Promise.all([livenessProbe, readinessProbe].map(async (each) => (await get(each.httpGet.path)).status));
    return eventually("the probes", async () => assert.deepEqual(await probe(), statuses), WAIT);
  };
  await expectProbes(200, 200);

  // A minute of the rules takes 400 ms.
  writeFileSync(
    join(cwd, "alerts.yaml"),
    shipped("alerts.yaml").replace(/\b(\d+)m\b/g, (_, minutes) => `${minutes * 400}ms`),
  );
  writeFileSync(
    join(cwd, "prometheus.yml"),
    shipped("prometheus.yaml").replaceAll("15s", "1s").replaceAll("9464", `${port}`),
  );
  const address = `127.0.0.1:${await freePort()}`;
  const flags = [
    "--config.file=prometheus.yml",
    "--storage.tsdb.path=data",
    `--web.listen-address=${address}`,
    "--log.level=error",
  ];
  const prometheus = spawn("prometheus", flags, { cwd, stdio: ["ignore", "ignore", "inherit"] });
  const exited = once(prometheus, "exit");
  stack.defer(async () => {
    prometheus.kill("SIGKILL");
    await exited;
  });
  const query = async (text: string) => {
    const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(text)}`);
    return ((await response.json()) as { data: { result: { metric: Record<string, string>; value: string[] }[] } }).data
      .result;
  };

  const second = await quorate(["worker", "handlers.js", `--metrics-port=${port}`], options);
  assert.match(second.stderr, /EADDRINUSE.*choose another/);

  // The sleeping tasks grow exactly as the backlog does.
  let submitted = 0;
  await eventually(
    "the alerts",
    async () => {
      const types = ["broken", ...Array(5).fill(["email", "sleepy"]).flat()];
      await Promise.all(types.map((type) => q.tasks.type(type).submit(null)));
      submitted += 5;
      const fired = await query('max_over_time(ALERTS{alertstate="firing",quorate_task_type!=""}[1h])');
      assert.deepEqual(fired.map(({ metric }) => `${metric["alertname"]} ${metric["quorate_task_type"]}`).sort(), [
        "QuorateBacklogGrowing email",
        "QuorateTasksFailing broken",
      ]);
    },
    WAIT,
  );
  for (const [text, value] of [
    ['quorate_queue_depth{messaging_destination_name="sleepy",quorate_queue_state="waiting"}', submitted],
    ['quorate_task_ready{quorate_task_type="sleepy"}', 0],
    ['quorate_task_oldest_ready_age_seconds{quorate_task_type="sleepy"}', 0],
    [scaler.spec.triggers[0].metadata.query, submitted],
  ]) {
    await eventually(
      text,
      async () =>
        assert.deepEqual(
          (await query(text)).map((each) => Number(each.value[1])),
          [value],
        ),
      WAIT,
    );
  }
  assert.equal(await output("promtool", ["check", "metrics"], { input: await (await get("/metrics")).text() }), "");

  worker.signal("SIGTERM");
  await expectProbes(200, 503);
});
