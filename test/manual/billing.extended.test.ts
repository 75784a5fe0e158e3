/** Runs examples/billing as examples/billing/README.md does, and with killed workers and unusual requests. */
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { connect } from "../../src/backends/postgres/index.ts";
import { checkOnce } from "../../src/incidents/sample.ts";
import { eventually } from "../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { temporaryDirectory } from "../upgrades/releases.ts";
import { blocksIn, read, root } from "./page.ts";
import "./example-imports.ts";

const { startSystem } = await import("../../examples/billing/harness/system.ts");
const { Demo, kill } = await import("../../examples/methods/support/demo.ts");

const WAIT = { withinMs: 20_000, everyMs: 200 };
const EXAMPLE = join(root, "scripts/example.mjs");
const skip = missing(POSTGRES);
const node = (args: string[], env: object = {}) =>
  promisify(execFile)(process.execPath, args, { env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...env } });

test("the example's own tests pass without a warning", async () => {
  const { stdout, stderr } = await node(["--test-reporter=tap", EXAMPLE, "billing/test"]);
  assert.match(stdout, /^# pass 4$/m);
  assert.equal(stderr, "");
});

const CURL = { name: "curl", package: "curl", probe: ["curl", "--version"] };
test("one command runs the service, and Ctrl-C leaves nothing behind", { skip: skip || missing(CURL) }, async (t) => {
  const child = spawn(process.execPath, [EXAMPLE, "billing"]);
  const closed = once(child, "close");
  t.after(() => child.kill());
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (output += chunk));
  await eventually("the service starts", () => assert.match(output, /customer\?id=ada"\n/), WAIT);
  const banner = output;
  const [signup, webhook, run, cancel, show] = output.match(/curl .*/g);
  const sh = (command: string) => execFileSync("sh", ["-c", `${command} -sS --noproxy "*"`], { encoding: "utf8" });
  const shows = (text: RegExp) => eventually(`Ada has ${text}`, () => assert.match(sh(show), text), WAIT);

  sh(signup);
  sh(webhook);
  await shows(/active/);
  sh(run);
  await shows(/charge-/);
  sh(cancel);
  await shows(/ended/);
  const page = read("examples/billing/README.md").replaceAll("charge-5f0c81d2", /charge-\w+/.exec(sh(show))[0]);
  const [printed, shown] = blocksIn(page).filter(({ language }) => language === "text");
  assert.equal(sh(show), shown.text);
  await eventually(
    "the refund is printed",
    () => assert.equal(output.slice(banner.length).trim(), printed.text.trim()),
    WAIT,
  );
  assert.match(await (await fetch(/Dashboard: +(\S+)/.exec(output)[1])).text(), /<html/);

  child.kill("SIGINT");
  assert.deepEqual(await closed, [130, null]);
  const [, url, directory] = /PostgreSQL: (\S+), with temporary data in (.*)/.exec(output);
  assert.ok(!existsSync(directory));
  await assert.rejects(connect(url, { connectTimeoutMs: 500 }), { code: "UNAVAILABLE" });
});

describe("the billing service", { skip }, () => {
  let server, demo, system, worker, q;
  let isKilling = false;
  let kills = 0;
  let logged = "";
  const performed: string[] = [];

  function startWorker(): void {
    worker = system.startWorker();
    worker.stderr.on("data", (chunk) => (logged += chunk));
  }
  async function start(): Promise<void> {
    demo = new Demo();
    system = await startSystem(demo, server.connectionString, async (line) => {
      performed.push(line);
      if (!isKilling || worker.killed) return;
      // The provider has moved the money, and the worker dies before it learns of that.
      kills++;
      await kill(worker);
      startWorker();
    });
    startWorker();
  }
  before(async () => {
    server = await PostgresServer.start();
    await start();
    q = await connect(server.connectionString);
  });
  after(async () => {
    await q?.close();
    await demo?.[Symbol.asyncDispose]();
    await server?.stop();
  });

  async function post(path: string, body = ""): Promise<string> {
    const response = await fetch(`${system.web}/${path}`, { method: "POST", body });
    return `${response.status} ${(await response.text()).trim()}`;
  }
  const signUp = (id: string, rest = "") => post("signup", `id=${id}&email=${id}@example.com&cents=4900${rest}`);
  const pay = (id: string, payment = `paid-${id}`) => post("webhook", `id=${payment}&customer=${id}&cents=4900`);
  const show = async (id: string) => await (await fetch(`${system.web}/customer?id=${id}`)).text();
  const shows = (id: string, text: RegExp) =>
    eventually(`${id} has ${text}`, async () => assert.match(await show(id), text), WAIT);
  const performedFor = (id: string) => performed.filter((line) => line.includes(id));

  test("charges and refunds once, although its workers are killed as the provider moves the money", async () => {
    const ids = ["ada", "bob", "cy"];
    for (const id of ids) assert.deepEqual([await signUp(id), await pay(id)], ["200 signed up", "200 recorded"]);
    for (const id of ids) await shows(id, /active/);
    isKilling = true;
    await Promise.all([post("run", "month=2999-01"), post("run", "month=2999-01")]);
    for (const id of ids) await shows(id, /charge-/);
    const killsAtCharges = kills;
    await Promise.all([...ids, ...ids].map((id) => post("cancel", `id=${id}`)));
    for (const id of ids)
      await shows(id, /^\w+: ended\n {2}charge-\w+: 4900 cents, refunded\n {2}paid-\w+: 4900 cents\n$/);
    isKilling = false;

    assert.ok(killsAtCharges > 0 && kills > killsAtCharges, `${killsAtCharges} of ${kills} kills were at charges`);
    const charges = await server.query(`SELECT id FROM payments WHERE id LIKE 'charge-%' ORDER BY id COLLATE "C"`);
    assert.deepEqual(performed.map((line) => line.replace(/ ->.*/, "")).sort(), [
      ...ids.map((id) => `charge ${id} 4900`),
      ...charges.map(({ id }) => `refund ${id} 4900`),
    ]);
  });

  test("takes a webhook that arrives twice and before the signup, and refunds a second payment", async () => {
    assert.deepEqual((await Promise.all([pay("early"), pay("early")])).sort(), [
      "200 already recorded",
      "200 recorded",
    ]);
    await pay("early", "paid-early-again");
    assert.deepEqual((await Promise.all([signUp("early"), signUp("early")])).sort(), [
      "200 already signed up",
      "200 signed up",
    ]);
    await shows("early", /active\n {2}paid-early: 4900 cents\n {2}paid-early-again: 4900 cents, refunded\n$/);
    assert.deepEqual(performedFor("early"), ["refund paid-early-again 4900 -> ok"]);
  });

  test("ends a trial whose date is in the past, and refunds its late payment", async () => {
    await signUp("late", "&trialEndsAt=1999-07-20");
    await shows("late", /ended/);
    await pay("late");
    await shows("late", /refunded/);
    assert.deepEqual(performedFor("late"), [
      "mail late@example.com Your trial has ended -> ok",
      "refund paid-late 4900 -> ok",
    ]);
  });

  test("submits and sends nothing in a transaction that fails at its commit", async (t) => {
    t.mock.method(console, "error", () => {});
    await signUp("kept");
    await server.query(`
      CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'refused'; END $$;
      CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON customers INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse();
      CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON payments INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()`);
    assert.match(await signUp("lost"), /^500/);
    assert.match(await pay("kept", "paid-lost"), /^500/);
    await server.query("DROP FUNCTION refuse CASCADE");
    await assert.rejects(q.tasks.type("subscription").handle("lost").status(), { code: "TASK_UNKNOWN" });

    // Messages keep their order, so one from the failed transaction would make this the second payment.
    await pay("kept");
    await shows("kept", /active/);
    await post("cancel", "id=kept");
    await shows("kept", /ended/);
    assert.deepEqual(performedFor("kept"), ["refund paid-kept 4900 -> ok"]);
    assert.deepEqual(performedFor("lost"), []);
  });

  test("ends the subscription of a declined card", async () => {
    await signUp("declined");
    await pay("declined");
    await shows("declined", /active/);
    await post("run", "month=2999-02");
    await shows("declined", /ended/);
    assert.deepEqual(performedFor("declined"), [
      "charge declined 4900 -> declined",
      "mail declined@example.com Your card was declined -> ok",
    ]);
  });

  test("refuses invalid requests", async () => {
    for (const rest of [
      "&cents=1.5",
      "&cents=-1",
      "&cents=",
      "&trialEndsAt=soon",
      "&trialEndsAt=9999-01-01",
      "&trialEndsAt=0000-01-01",
      "&id=a/b",
    ])
      assert.match(await signUp("invalid", rest), /^400/, rest);
    assert.match(await post("run", "month=2030-13"), /^400/);
    assert.equal(await post("cancel", "id=invalid"), "404 not found");
  });

  test("replays its workflows with the worker's module", async () => {
    const command = [join(root, "bin/quorate"), "task", "replay", join(root, "examples/billing/app/worker.ts")];
    const { stdout } = await node(command, system.env);
    assert.match(stdout, /^[1-9]\d* same, 0 changed, 0 failed, 0 inconclusive/m);
  });

  test("finds and erases a customer's tasks of all types, with the page's commands", async () => {
    const [list, erase] = read("examples/billing/README.md").match(/^quorate task (list|erase) .*/gm);
    const run = async (line: string, id: string) => {
      const words = line.replace("=ada", `=${id}`).split(" ").slice(1);
      return (await node([join(root, "bin/quorate"), ...words], system.env)).stdout;
    };
    const typesOf = async (id: string) => (await run(list, id)).match(/^\S+/gm).slice(1);
    for (const id of ["forgotten", "remembered"]) {
      await signUp(id);
      await pay(id);
      await shows(id, /active/);
    }
    await post("cancel", "id=forgotten");
    await shows("forgotten", /ended/);
    assert.deepEqual(await typesOf("forgotten"), ["subscription", "subscription/tx.send"]);

    assert.equal(await run(erase, "forgotten"), "2 erased\n");
    assert.deepEqual(await typesOf("forgotten"), []);
    assert.deepEqual(await typesOf("remembered"), ["subscription", "subscription/tx.send"]);
    const stored = await Array.fromAsync(q.kv.range({ prefix: "task/" }));
    const left = stored.filter((entry) =>
      `${entry.key} ${Buffer.from(entry.bytes()).toString()}`.includes("forgotten"),
    );
    assert.deepEqual(
      left.map(({ key }) => key),
      [],
    );
  });

  test("keeps a pause across a restart", async () => {
    const next = async () => (await q.schedules.list()).map(({ next }) => next);
    const before = await next();
    assert.equal(await post("pause"), "200 paused");
    await demo[Symbol.asyncDispose]();
    await start();
    assert.deepEqual(await next(), [null]);
    assert.equal(await post("resume"), "200 resumed");
    assert.deepEqual(await next(), before);
  });

  test("has logged no warning, and has no failed task", async () => {
    assert.equal(logged, "");
    for (const type of ["subscription", "subscription/tx.send", "monthly"])
      assert.equal((await q.tasks.type(type).counts()).failed, 0, type);
  });

  test("bills the other customers if one refuses its message, and repeats the run", async () => {
    await server.query("INSERT INTO customers VALUES ('absent', 'absent@example.com', 1, now(), 'active')");
    await signUp("other");
    await pay("other");
    await shows("other", /active/);
    const run = q.tasks.type("monthly").handle((await post("run", "month=2999-03")).split(" ").at(-1));
    await eventually("the run fails", () => assert.match(logged, /customers were not billed, such as absent/), WAIT);
    await eventually("the other is charged", () => assert.equal(performedFor("charge other").length, 1), WAIT);
    await server.query("DELETE FROM customers WHERE id = 'absent'");
    await run.result();
    await post("cancel", "id=other");
    await shows("other", /ended/);
    assert.equal(performedFor("charge other").length, 1);
  });

  test("reports a bad deploy within 30 s of a workflow's resumption, until it is rolled back", async () => {
    const incidents = (...flags: string[]) => node([join(root, "bin/quorate"), "incidents", ...flags], system.env);
    await signUp("held");
    await pay("held");
    await shows("held", /active/);
    assert.equal((await incidents()).stdout, "No incidents.\n");

    const file = join(temporaryDirectory(), "bad-worker.mjs");
    writeFileSync(
      file,
      `import worker, { quorateWorker } from ${JSON.stringify(join(root, "examples/billing/app/worker.ts"))};
      export { quorateWorker };
      export default (q) => {
        const { subscription, monthly } = worker(q);
        const handler = (customer, task) => task.step("added", () => 1).then(() => subscription.handler(customer, task));
        return { monthly, subscription: { ...subscription, handler } };
      };`,
    );
    await kill(worker);
    const bad = demo.spawn(process.execPath, [join(root, "bin/quorate"), "worker", file, "--ttl", "3s"], system.env);
    const subscriptions = q.tasks.type("subscription");
    const pids = async () => (await subscriptions.workers()).map(({ pid }) => pid);
    await eventually("only the bad worker runs", async () => assert.deepEqual(await pids(), [bad.pid]), WAIT);
    await post("cancel", "id=held");
    const found = async () =>
      (await checkOnce(q)).flatMap(({ findings }) => findings.filter(({ isIncident }) => isIncident));
    await eventually("the incident", async () => assert.equal((await found())[0]?.kind, "postponed"), {
      // `eventually` allows four times this.
      withinMs: 30_000 / 4,
      everyMs: 1_000,
    });
    await assert.rejects(incidents(), {
      code: 1,
      stdout:
        /^Incident: Task type subscription has 1 postponed task, such as held\.\n {2}Cause: CHANGED_PATH: .*"added".*\n {2}Next step: Roll the deploy back/,
    });

    await kill(bad);
    startWorker();
    await subscriptions.handle("held").reschedule({ delayMs: 0 });
    await shows("held", /ended/);
    assert.deepEqual(JSON.parse((await incidents("-w", "json")).stdout).incidents, []);
  });
});
