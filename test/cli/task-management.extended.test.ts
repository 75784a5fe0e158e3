/** Tests bulk submission, task details, retry, removal and pausing through the CLI. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { connect } from "../../src/api/connect.ts";
import type { Quorate } from "../../src/api/quorate.ts";
import { structured } from "../../src/client/codec/index.ts";
import { startOrder } from "../integrations/dashboard/step-data.ts";
import { failTasks } from "../integrations/dashboard/work-data.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { type CommandOutcome, quorate, RunningCommand } from "./command.ts";

const HANDLERS = `
import { z } from ${JSON.stringify(import.meta.resolve("zod"))};
export default {
  print: {
    schema: z.object({ n: z.number() }),
    handler: function printPage() { throw new Error("no paper", { cause: new Error("tray \\x1b[2J für A4") }); },
  },
};`;

const folder = mkdtempSync(join(tmpdir(), "quorate-tasks-"));
let cluster: ClusterUnderTest;
let env: Record<string, string>;
let q: Quorate;

before(async () => {
  cluster = await ClusterUnderTest.start({ size: 1 });
  q = await connect(cluster.endpoints, { connectTimeoutMs: 60_000, timeoutMs: 60_000 });
  env = { QUORATE_ENDPOINTS: cluster.member(0).endpoint, QUORATE_DIAL_TIMEOUT: "60s", QUORATE_COMMAND_TIMEOUT: "60s" };
});
after(async () => {
  RunningCommand.killAll();
  await q?.close({ timeoutMs: 5_000 });
  await cluster?.stop();
  rmSync(folder, { recursive: true, force: true });
});

const cli = (line: string, stdin: string | null = null): Promise<CommandOutcome> =>
  quorate(line.split(" "), { env, input: stdin });

async function output(line: string, stdin?: string): Promise<string> {
  const { code, stdout, stderr } = await cli(line, stdin);
  assert.equal(code, 0, stderr);
  return Buffer.from(stdout, "latin1").toString();
}

test("workers are listed with their host, process and load", { timeout: 600_000 }, async () => {
  const [started, release] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const type = q.tasks.define("busy\x1b", () => {
    started.resolve();
    return release.promise;
  });
  await using _worker = type.start({ concurrency: 4 });
  await type.submit(null);
  await started.promise;
  const [plain, json] = await Promise.all([output("workers"), output("workers --queue busy -w json")]).finally(
    release.resolve,
  );
  assert.deepEqual(plain.split("\t").slice(0, 6), ["task", "busy\\x1b", hostname(), `${process.pid}`, "1", "4"]);
  assert.deepEqual(JSON.parse(json), { workers: [] });
});

test("task list selects tasks by state and prefix", { timeout: 600_000 }, async () => {
  await q.tasks.type("listed").submitAll(["a1", "b1", "b2"].map((id) => ({ id, input: null })));
  await q.tasks.type("listed").handle("b1").cancel();
  assert.match(await output("task list listed --state waiting --prefix b"), /^b2\twaiting\s*$/);
});

test("tables and JSON show stages and workers, and plain output does not", { timeout: 600_000 }, async () => {
  const type = q.tasks.type("staged");
  await type.submit(null, { id: "now" });
  await type.submit(null, { id: "later", delayMs: 3_600_000 });
  const json = (line: string) => output(`${line} -w json`).then(JSON.parse);
  assert.equal(await output("task list staged --stage delayed"), "later\twaiting\t\t\n");
  const { submittedAt } = await type.handle("now").status({ details: true });
  assert.deepEqual((await json("task list staged --stage ready")).tasks, [
    { id: "now", state: "waiting", stage: "ready", submittedAt },
  ]);
  assert.match((await cli("task list staged --stage ready --state done")).stderr, /is waiting, not done/);
  assert.partialDeepStrictEqual((await json("task list")).types, [
    { type: "staged", waiting: 2, stages: { counts: { ready: 1, delayed: 1 } } },
  ]);
  assert.match(await output("task list -w table"), /staged\W+0\W+2\W+0\W+0\W+1\W+[\d.m]+s\W+1\W+0/);

  const release = Promise.withResolvers<void>();
  await using _worker = type.work(() => release.promise);
  try {
    await eventually(
      "the start time is stored",
      async () => assert.ok((await type.handle("now").status({ details: true })).worker?.startedAt),
      {
        withinMs: 60_000,
      },
    );
    assert.partialDeepStrictEqual(await json("task status staged now"), {
      stage: "running",
      worker: { pid: process.pid },
    });
    assert.match(
      await output("task status staged now --details -w table"),
      /stage\W+running.*PID \d+.*running since\W+\d{4}-/s,
    );
    assert.doesNotMatch(await output("task status staged now --details"), /^(stage|worker|running since)/m);
  } finally {
    release.resolve();
  }
  await type.handle("now").result();
  assert.equal((await cli("task remove staged now --if-failed")).code, 2);
  assert.equal((await type.handle("now").status()).state, "done");
});

test("failed tasks are logged, inspected, retried and removed", { timeout: 600_000 }, async () => {
  const lines = '\ufeff{"n":1}\r\n\r\n{"n":2}\r\n{"n":3}\r\n{"n":"x"}';
  assert.equal(await output("task submit print --lines --id-field n --attempts 1", lines), "1\n2\n3\nx\n");
  const file = join(folder, "handlers.mjs");
  writeFileSync(file, HANDLERS);
  const worker = new RunningCommand(["worker", file, "--ttl", "120s"], { env });
  const type = q.tasks.type("print");
  for (const id of ["1", "2", "3"]) await assert.rejects(type.handle(id).result(), /no paper/);
  await assert.rejects(type.handle("x").result(), /expected number/);
  worker.signal("SIGTERM");
  const { stderr: log } = await worker.ended();
  const details = await output("task status print 1 --details");
  assert.match(log, /print 1: attempt 1 failed, giving up\n/);
  assert.match(details, /^state\tfailed\nattempts\t1\n.*input\t\{"n":1\}\nsubmitted\t\d{4}-/s);
  for (const text of [log, details])
    assert.match(text, /no paper\n.*printPage.*caused by: Error: tray \\x1b\[2J für A4/s);

  assert.equal(await output("task retry print 1"), "1 retried\n");
  assert.match((await cli("task remove print 1")).stderr, /"1" is waiting: only finished tasks/);
  assert.equal(await output("task remove print --all --prefix x"), "1 removed\n");
  assert.equal(await output("task retry print --all"), "2 retried\n");
  assert.equal((await type.length()).waiting, 3);
  await failTasks(q, "declined", ["1"], "no");
  assert.equal(await output("task remove declined 1 --if-failed"), "1 removed\n");
});

test("invalid input is reported, and no task is submitted", async () => {
  assert.match((await cli("task submit bad --lines", "1\n\n{\n")).stderr, /line 3 of standard input must be JSON/);
  assert.match((await cli("task submit bad --lines --id-field n", '{"n":1}\n{}')).stderr, /line 2 .* field "n"/);
  assert.match((await cli("task remove bad")).stderr, /either a task ID or --all/);
  assert.equal((await q.tasks.type("bad").length()).waiting, 0);
});

test("queues and task types are paused and resumed", async () => {
  for (const [kind, target] of Object.entries({ queue: q.queue("mail"), task: q.tasks.type("mail") })) {
    for (const action of ["pause", "resume"]) {
      assert.equal(await output(`${kind} ${action} mail --allow-unknown`), `mail\t${action}d\n`);
      assert.equal(await target.isPaused(), action === "pause");
    }
  }
});

test("the data of a task type with a codec is printed as JSON", async () => {
  const type = q.tasks.define("encoded", (input) => new Set([input, 1n]), { codec: structured() });
  await using _worker = type.start();
  const input = { at: new Date(0), bytes: Buffer.of(1) };
  const shown = { at: "1970-01-01T00:00:00.000Z", bytes: "AQ==" };
  await type.submit(input, { id: "1" });
  await q.schedules.put("encoded", { cron: "@yearly", task: type, input });
  assert.deepEqual(JSON.parse(await output("task result encoded 1")), [shown, "1"]);
  const details = JSON.parse(await output("task status encoded 1 --details -w json"));
  assert.deepEqual([details.input, details.result], [shown, [shown, "1"]]);
  assert.deepEqual(JSON.parse(await output("schedule list -w json")).schedules[0].input, shown);
});

test("a task's waits and steps are printed, and it is sent messages and retried", { timeout: 600_000 }, async () => {
  const name = "ok\x1b[2J\n\u202e";
  await using order = await startOrder(q, "order", name);
  assert.equal(await output("task send order 1 note - --id n", '{"a":1}'), "sent\n");
  const [again, list, details, json, delayed] = await Promise.all([
    output("task send order 1 note 2 --id n"),
    output("task list order"),
    output("task status order 1 --details"),
    output("task status order 1 --details -w json").then(JSON.parse),
    cli("task reschedule order 1 --delay 0s"),
  ]);
  assert.equal(again, "duplicate\n");
  const wait = `waiting for message "ok\\u001b[2J\\n\\u202e" until ${new Date(json.dueAt).toJSON()}`;
  assert.equal(list, `1\twaiting\t\t${wait}\n`);
  assert.ok(details.includes(`\nsummary\t${wait}\n`), details);
  assert.match(details, /^step\t"charge" #2 done, started \S+, took \S+, result \{"run":2,"cents":"99",/m);
  assert.match(details, /^step\t"ok.* failed, .*\n\tRangeError: ok\\x1b/m);
  assert.match(details, /^call\t"ship" done, .*, child order-shipping=\S+, result "parcel-7"$/m);
  assert.match(details, /^pending message\t"note" sent \S+, ID "n"$/m);
  assert.doesNotMatch(details.replace(/[\t\n]/g, ""), /[\p{Cc}\u202e]/u);
  assert.deepEqual([json.waitingFor[0].name, json.steps[0].result.cents], [name, "99"]);
  assert.match(delayed.stderr, /is suspended/);

  await output(`task send order 1 ${name} "fail"`);
  await assert.rejects(order.task.result(), /rejected/);
  const refused = await Promise.all(
    ["send order 1 note 1", "retry order --all --from charge", "retry order 1 --kind step"].map((line) =>
      cli(`task ${line}`),
    ),
  );
  assert.match(
    refused.map(({ code, stderr }) => `${code} ${stderr}`).join(""),
    /^1 .*is failed.*\n2 .*--from needs a task ID.*\n2 .*need --from/s,
  );
  assert.equal(await output("task retry order 1 --from charge --occurrence 2"), "1 retried\n");
  await assert.rejects(order.task.result(), /rejected/);
  assert.deepEqual(order.runs, [1, 2, 2]);
  await output(`task retry order 1 --from ${name} --kind receive`);
  await output(`task send order 1 ${name}`);
  assert.equal(await order.task.result(), "no value");
  assert.deepEqual(order.runs, [1, 2, 2]);
});

test("reschedule --steps ends the backoff of a step", { timeout: 600_000 }, async () => {
  const type = q.tasks.define("declined", (_, task) =>
    task.step("charge", ({ attempt }) => assert.equal(attempt, 2), { retry: () => 3_600_000 }),
  );
  await using _worker = type.start();
  const task = await type.submit(null, { id: "1" });
  await eventually("it backs off", async () => assert.equal((await task.status()).stage, "suspended"), {
    withinMs: 120_000,
  });
  assert.match((await cli("task reschedule declined 1 --steps")).stderr, /--steps needs --delay/);
  assert.match((await cli("task reschedule declined 1 --delay 0s")).stderr, /add --steps/);
  assert.equal(await output("task reschedule declined 1 --delay 0s --steps"), "1 rescheduled\n");
  await task.result();
});

test("tasks are debounced, rescheduled, cancelled and purged", { timeout: 600_000 }, async () => {
  const type = q.tasks.type("bulk");
  await type.submitAll(["a1", "a2", "b1"].map((id) => ({ id, input: null })));
  assert.equal(await output("task submit bulk 1 --id c --delay 1h --limit-key k --after bulk=a1"), "c\n");
  assert.equal(await output("task reschedule bulk b1 --delay 1h --priority 0"), "b1 rescheduled\n");
  assert.ok(Number((await type.handle("b1").status({ details: true })).dueAt) > Date.now() + 3_000_000);
  const [id = ""] = (await output("task submit bulk --lines --debounce 1h --debounce-key k", "1\n2\n")).split("\n");
  assert.equal((await type.handle(id).status({ details: true })).input, 2);
  assert.equal(await output("task cancel bulk --all --prefix a"), "2 cancelled\n");
  assert.equal(await output("task remove bulk a1"), "1 removed\n");
  assert.match((await cli("task purge bulk --state waiting")).stderr, /confirm with --all/);
  assert.equal(await output("task purge bulk --state blocked --state waiting --all"), "3 purged\n");
  assert.deepEqual(await type.counts(), { blocked: 0, waiting: 0, running: 0, done: 0, failed: 0, cancelled: 1 });
});

test("messages are debounced and purged, and dead letters dropped", { timeout: 600_000 }, async () => {
  const queue = q.queue("bulk");
  await queue.sendAll(["dead", "dead"]);
  await using consumer = queue.consumer();
  for (let left = 2; left > 0; left--) await (await consumer.receive({ max: 1 }))[0]?.reject("no");
  await consumer.close();
  await output("queue send bulk --lines --debounce 1h --debounce-key k", "a\nb\n");
  assert.match((await cli("queue send bulk c --debounce 1h --debounce-key=")).stderr, /debounce\.key is ""/);
  await queue.send("ready");
  assert.match((await cli("queue purge bulk")).stderr, /confirm with --all/);
  assert.equal(await output("queue purge bulk --state delayed --all"), "1 purged\n");
  assert.equal(await output("queue drop bulk --all --limit 1"), "1 dropped\n");
  assert.deepEqual(await queue.length(), { ready: 1, grouped: 0, delayed: 0, held: 0, dead: 1 });
});
