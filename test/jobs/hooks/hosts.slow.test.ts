/** Hooks wherever handlers run: in the test kit, the commands, NestJS and around a child process. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { snooze, start } from "../../../src/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { ProcessTask, QuorateModule } from "../../../src/integrations/nestjs/index.ts";
import { checkWorkflow, exportHistory, replayWorkflow, testCluster } from "../../../src/testkit/index.ts";
import { quorate, RunningCommand } from "../../cli/command.ts";
import { decorate, startApplication } from "../../integrations/nestjs/fixture.ts";
import { eventually } from "../../support/eventually.ts";
import { recordingHooks } from "./fixture.ts";

const cwd = mkdtempSync(join(tmpdir(), "quorate-hooks-"));
const dataDir = join(cwd, "data");
const own = recordingHooks();
const q = await start({ dataDir, shared: true, hooks: own.hooks });
const [labels, limit] = [{ tenant: "acme" }, { timeout: 120_000 }];
after(async () => {
  RunningCommand.killAll();
  await q.close();
  rmSync(cwd, { recursive: true, force: true });
});

test("a test cluster runs hooks, and replayWorkflow interrupts them", async () => {
  const { hooks, seen, outcomes } = recordingHooks();
  const define = (client) =>
    client.tasks.define("order", async (_, task) => {
      await task.step(`charge ${seen()}`, seen);
      await task.receive("approval");
    });
  await using cluster = await testCluster({ members: 1 });
  const type = define(await cluster.connect({ hooks }));
  type.start();
  const handle = await type.submit(null, { labels });
  await cluster.advance(5_000);
  const history = await exportHistory(handle);
  const verdictWith = async (given) => (await replayWorkflow(define, history, { hooks: given })).verdict;
  assert.equal(await verdictWith(hooks), "same");
  assert.deepEqual([outcomes("run"), outcomes("step")], [["suspended", "interrupted"], ["done"]]);
  assert.equal(await verdictWith({}), "changed");
  assert.equal(await verdictWith({ run: () => snooze(1_000) }), "inconclusive");
  assert.equal(await verdictWith({ run: () => assert.fail("no tenant") }), "failed");
});

test("checkWorkflow waits for the real IO of hooks, and ends those of a killed worker", limit, async () => {
  const tenants = new AsyncLocalStorage<string>();
  const [ended, open] = [new Set(), new Set()];
  const hooks = {
    run: (_, next) => tenants.run("acme", next),
    async step(step, next) {
      await sleep(100);
      open.add(step);
      await next().finally(() => open.delete(step) && ended.add(step.outcome));
    },
  };
  const define = (client) =>
    client.tasks.define("order", (_, task) => task.step("charge", () => tenants.getStore(), { timeoutMs: 5_000 }));
  const { outcome } = await checkWorkflow(define, { input: null, hooks });
  assert.deepEqual(outcome, { state: "done", result: "acme" });
  assert.deepEqual([open.size, ended], [0, new Set(["done", "interrupted"])]);
});

test("quorate worker and task replay use the hooks of quorateWorker", limit, async () => {
  writeFileSync(
    join(cwd, "worker.mjs"),
    `import { AsyncLocalStorage } from "node:async_hooks";
    const tenants = new AsyncLocalStorage();
    const run = (call, next) => tenants.run(call.labels.tenant, next).finally(() => console.error("run", call.outcome));
    export const quorateWorker = { hooks: { run } };
    export default { order: (_, task) => task.step(tenants.getStore(), () => 1).then(() => task.receive("approval")) };`,
  );
  const connection = ["--data-dir", dataDir, "--command-timeout", "60s"];
  const handle = await q.tasks.type("order").submit(null, { labels });
  const worker = new RunningCommand(["worker", "worker.mjs", ...connection], { cwd });
  const isSuspended = async () => assert.equal((await handle.status()).stage, "suspended");
  await eventually("the suspension", isSuspended, { withinMs: 25_000 });
  worker.signal("SIGTERM");
  assert.match((await worker.ended()).stderr, /run suspended/);
  const { stdout, stderr } = await quorate(["task", "replay", "worker.mjs", ...connection], { cwd });
  assert.match(stdout, /^1 same, 0 changed, 0 failed/);
  assert.match(stderr, /run interrupted/);
});

test("a Nest application takes its hooks from a provider", limit, async () => {
  const tenants = new AsyncLocalStorage<string>();
  class Hooks {
    readonly #tenants = tenants;
    run(run, next) {
      return this.#tenants.run(run.labels.tenant, next);
    }
  }
  class Reports {
    build() {
      return tenants.getStore();
    }
  }
  const imports = [
    QuorateModule.forRootAsync({
      imports: [{ module: class HooksModule {}, providers: [Hooks], exports: [Hooks] }],
      inject: [Hooks],
      useFactory: (hooks) => ({ start: { dataDir, shared: true, hooks } }),
    }),
  ];
  await using _app = await startApplication({
    imports,
    providers: [decorate(Reports, { build: ProcessTask("report") })],
  });
  assert.equal(await q.tasks.type("report").run(null, { labels }), "acme");
});

test("the hooks of an isolated handler run in its worker", limit, async () => {
  const file = join(cwd, "child.mjs");
  writeFileSync(file, "export default () => process.pid;");
  const type = q.tasks.define("isolated", isolated(file));
  await using _worker = type.start();
  assert.notEqual(await type.run(null), process.pid);
  assert.deepEqual(own.outcomes("run"), ["done"]);
});
