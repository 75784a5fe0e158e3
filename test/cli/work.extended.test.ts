/** Runs `queue`, `task`, `schedule`, `saga` and `worker` as real processes against a real member. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { connect } from "../../src/api/connect.ts";
import type { Quorate } from "../../src/api/quorate.ts";
import { saga } from "../../src/transactions/saga/plan.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { type CommandOutcome, quorate, RunningCommand } from "./command.ts";

const HANDLERS = `
// Keeps the event loop alive, as an application's connection pool would.
setInterval(() => undefined, 1_000);
const pause = (ms) => new Promise((done) => setTimeout(done, ms));
export default (q) => ({
  shout: (text) => text.toUpperCase(),
  "add all": async (_, context) => (await context.dependencies()).reduce((sum, { result }) => sum + result, 0),
  one: { handler: () => 1, concurrency: 2 },
  fails: { handler: () => { throw new Error("no paper"); }, attempts: 1, concurrency: 2 },
  // Finishes once the key "go" exists, or after the given number of steps.
  slow: {
    handler: async (steps, context) => {
      console.error("started", context.id);
      for (let done = context.state?.done ?? 0; done < steps && (await q.kv.get("go")) === null; done++) {
        await pause(50);
        await context.checkpoint({ done: done + 1 });
        await context.progress({ done: done + 1, total: steps });
      }
      return context.attempt;
    },
  },
});
`;

let cluster: ClusterUnderTest;
let env: Record<string, string>;
let folder = "";
let q: Quorate;

before(async () => {
  folder = mkdtempSync(join(tmpdir(), "quorate-work-"));
  writeFileSync(join(folder, "handlers.mjs"), HANDLERS);
  cluster = await ClusterUnderTest.start({ size: 1 });
  q = await connect(cluster.endpoints);
  env = { QUORATE_ENDPOINTS: cluster.member(0).endpoint, QUORATE_DIAL_TIMEOUT: "20s", QUORATE_COMMAND_TIMEOUT: "20s" };
});
after(async () => {
  RunningCommand.killAll();
  await q?.close({ timeoutMs: 5_000 });
  await cluster?.stop();
  rmSync(folder, { recursive: true, force: true });
});

const cli = (...args: readonly string[]): Promise<CommandOutcome> => quorate(args, { env, input: null });

async function expectSuccess(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await cli(...args);
  assert.equal(code, 0, stderr);
  return stdout;
}

async function startWorker(...args: readonly string[]): Promise<RunningCommand> {
  const running = new RunningCommand(["worker", join(folder, "handlers.mjs"), "--ttl", "60s", ...args], { env });
  await running.waitForOutput(/working on shout, add all, one, fails, slow\n/);
  return running;
}

async function stopWorker(running: RunningCommand): Promise<CommandOutcome> {
  running.signal("SIGTERM");
  const outcome = await running.ended();
  assert.equal(outcome.code, 0, outcome.stderr);
  return outcome;
}

describe("queue", { timeout: 600_000 }, () => {
  test("messages are sent, deduplicated, counted and received", async () => {
    const messageId = (await expectSuccess("queue", "send", "mail", "hello", "--id", "m1")).trim();
    assert.equal(await expectSuccess("queue", "send", "mail", "hello", "--id", "m1"), `${messageId}\tduplicate\n`);
    const lines = await quorate(["queue", "send", "mail", "--lines"], { env, input: "two\nthree\n" });
    assert.equal(lines.stdout.trim().split("\n").length, 2, lines.stderr);
    assert.match(
      await expectSuccess("queue", "stats", "mail"),
      /^ready\t3\ngrouped\t0\ndelayed\t0\nheld\t0\ndead\t0\n$/,
    );
    assert.equal(await expectSuccess("queue", "list"), "mail\n");
    assert.equal(await expectSuccess("queue", "receive", "mail", "--max", "3"), "hello\ntwo\nthree\n");
    const none = await cli("queue", "receive", "mail", "--max", "5000", "--timeout", "300ms");
    assert.equal(none.code, 1);
    const follow = new RunningCommand(["queue", "receive", "mail", "--follow", "-w", "json"], { env });
    await expectSuccess("queue", "send", "mail", "late", "--header", "a=b", "--order-key", "k");
    const [, json = ""] = await follow.waitForOutput(/(\{.*"late"|\{.*bGF0ZQ==.*\})/);
    assert.deepEqual(JSON.parse(json).headers, { a: "b" });
    follow.signal("SIGINT");
    assert.equal((await follow.ended()).code, 0);
    assert.match(await expectSuccess("queue", "stats", "mail", "-w", "json"), /"held":0/);
  });

  test("--partitions sets the partition count", async () => {
    await expectSuccess("queue", "send", "narrow", "one", "--partitions", "2");
    await expectSuccess("queue", "send", "narrow", "two", "--partitions", "2");
    const received = await expectSuccess("queue", "receive", "narrow", "--partitions", "2", "--max", "2");
    assert.deepEqual(received.trim().split("\n").sort(), ["one", "two"]);
    assert.match((await cli("queue", "send", "narrow", "x")).stderr, /has 2 partitions, not 16/);
    assert.equal((await cli("queue", "send", "narrow", "x", "--lanes", "2")).code, 2);
  });

  test("a message that could not be printed is not acknowledged", async () => {
    const queue = q.queue("pipe");
    await queue.send("one");
    const follow = new RunningCommand(["queue", "receive", "pipe", "--follow"], { env });
    await follow.waitForOutput(/one\n/);
    follow.closeStdout();
    await queue.send("two");
    assert.equal((await follow.ended()).code, 0);
    assert.equal(await expectSuccess("queue", "receive", "pipe", "--timeout", "60s"), "two\n");
  });

  test("a dead letter can be listed and replayed, after which drop no longer finds it", async () => {
    const queue = q.queue("dead/letters");
    await queue.send("bad \u0007 one");
    const consumer = queue.consumer();
    const [message] = await consumer.receive({ timeoutMs: 20_000 });
    await message?.reject("no paper");
    await consumer.close();
    const [row = ""] = (await expectSuccess("queue", "dead", "dead/letters")).split("\n");
    const [messageId = "", , attempts, reason, value] = row.split("\t");
    assert.deepEqual([attempts, reason, value], ["1", "no paper", "bad \\x07 one"]);
    assert.equal(await expectSuccess("queue", "replay", "dead/letters", "--all"), "1 replayed\n");
    assert.equal(await expectSuccess("queue", "receive", "dead/letters"), "bad \u0007 one\n");
    const gone = await cli("queue", "drop", "dead/letters", messageId);
    assert.deepEqual([gone.code, /dead letter ".*" not found/.test(gone.stderr)], [2, true]);
  });
});

describe("task, schedule and worker", { timeout: 900_000 }, () => {
  test("a worker runs tasks with the handlers in a file, and the results are returned", async () => {
    const running = await startWorker("--concurrency", "4");
    assert.equal(await expectSuccess("task", "submit", "shout", '"hello"', "--wait"), '"HELLO"\n');
    for (const id of ["1", "2", "3"]) assert.equal(await expectSuccess("task", "submit", "one", "--id", id), `${id}\n`);
    assert.equal(await expectSuccess("task", "submit", "one", "--id", "1"), "1\tduplicate\n");
    const after = ["1", "2", "3"].flatMap((id) => ["--after", `one=${id}`]);
    assert.equal(await expectSuccess("task", "submit", "add all", ...after, "--wait", "--id", "sum"), "3\n");
    assert.equal(await expectSuccess("task", "status", "add all", "sum"), "done\t1\t3\n");
    const bad = await cli("task", "submit", "fails", "--wait", "--id", "f");
    assert.deepEqual(
      [bad.code, /^Error: the task f failed: Error: no paper\n$/.test(bad.stderr)],
      [1, true],
      bad.stderr,
    );
    assert.equal(await expectSuccess("task", "list", "fails", "--state", "failed"), "f\tfailed\t1\tError: no paper\n");
    const long = await cli("task", "submit", "slow", "4", "--wait");
    assert.equal(long.stdout, "1\n");
    assert.match(long.stderr, /█ 100 % {2}4 of 4\n/);
    const { stdout } = await stopWorker(running);
    assert.match(stdout, /shout: 1 done; add all: 1 done; one: 3 done; fails: 0 done, 1 failed; slow: 1 done\n$/);
  });

  const slow = () => q.tasks.type<number, number>("slow");

  // A worker left over from a failed test would take the next test's tasks.
  afterEach(async () => {
    RunningCommand.killAll();
    await q.kv.delete("go");
  });

  /**
   * Waits until the task is running with an attempt number above `after`, and returns that number. The number is not
   * fixed, because a worker on a busy machine may lose its session and receive the task again.
   */
  async function waitForAttempt(id: string, { after: before }: { readonly after: number }): Promise<number> {
    return await eventually(
      `task ${id} is running with an attempt number above ${before}`,
      async () => {
        const status = await slow().handle(id).status();
        assert.ok(status.state === "running" && status.attempts > before, JSON.stringify(status));
        return status.attempts;
      },
      { withinMs: 60_000 },
    );
  }

  test("another worker takes over the task of a killed worker, and SIGTERM lets running tasks finish", async () => {
    const first = await startWorker("--ttl", "5s");
    assert.equal(await expectSuccess("task", "submit", "slow", "1000000", "--id", "long"), "long\n");
    await waitForAttempt("long", { after: 0 });
    await eventually(
      "the task reports progress",
      async () => {
        assert.match(await expectSuccess("task", "status", "slow", "long"), /^running\t\d+\t.* of 1000000\n$/);
      },
      { withinMs: 60_000 },
    );
    const attempts = await waitForAttempt("long", { after: 0 });
    first.signal("SIGKILL");
    await first.ended();
    const second = await startWorker();
    await waitForAttempt("long", { after: attempts });
    // Wait for the handler too, because the store reports the task as running before the worker starts the handler.
    await second.waitForOutput(/started long\n/);
    second.signal("SIGTERM");
    await second.waitForOutput(/slow: waiting for 1 running task\(s\) to finish\n/);
    await q.kv.put("go", "");
    const { code, stdout } = await second.ended();
    assert.deepEqual([code, /slow: 1 done/.test(stdout)], [0, true]);
    assert.ok(Number(await expectSuccess("task", "result", "slow", "long")) > attempts);
  });

  test("a task that exceeds the drain timeout is requeued, and waiting tasks can be cancelled", async () => {
    const running = await startWorker("--drain-timeout", "200ms");
    for (const id of ["endless", "behind"]) await slow().submit(1_000_000, { id });
    await waitForAttempt("endless", { after: 0 });
    await running.waitForOutput(/started endless\n/);
    assert.match(
      (await stopWorker(running)).stderr,
      /slow: 1 task\(s\) did not finish within 200ms: returning them to the queue\n/,
    );
    assert.equal((await slow().handle("endless").status()).state, "waiting");
    for (const id of ["endless", "behind"])
      assert.equal(await expectSuccess("task", "cancel", "slow", id), `${id} cancelled\n`);
    assert.equal(await expectSuccess("task", "cancel", "slow", "behind"), "behind had ended before\n");
    assert.match(await expectSuccess("task", "list"), /^slow\t0\t0\t0\t0$/m);
    const missing = await cli("task", "result", "slow", "nobody", "--timeout", "20s");
    assert.deepEqual([missing.code, /the task nobody was not found/.test(missing.stderr)], [1, true]);
  });

  test("schedules are added, fired by a worker, triggered and removed", async () => {
    const often = ["--every", "1s", "--task", "shout", "--input", '"tick"'];
    assert.match(await expectSuccess("schedule", "add", "often", ...often), /^\d{4}-\d\d-\d\dT.*Z\n$/);
    await expectSuccess(
      "schedule",
      "add",
      "yearly",
      "--cron",
      "0 0 1 1 *",
      "--time-zone",
      "Europe/Berlin",
      "--task",
      "shout",
      "--input",
      '"now"',
    );
    assert.match(
      await expectSuccess("schedule", "list"),
      /^yearly\t0 0 1 1 \* Europe\/Berlin\tshout\t.*\tonce\t"now"$/m,
    );
    await expectSuccess(
      "schedule",
      ..."add solo --every 1h --task idle --overlap skip --limit-key k --priority 1".split(" "),
    );
    assert.match(await expectSuccess("schedule", "list"), /^solo\t.*\tnull\tskip\tk\t1$/m);
    const running = await startWorker("--schedules");
    await eventually(
      "the schedule has fired",
      async () => {
        assert.match(await expectSuccess("task", "list", "shout", "--state", "done"), /often@\d+\tdone/);
      },
      { withinMs: 60_000 },
    );
    const id = (await expectSuccess("schedule", "trigger", "yearly")).trim();
    assert.equal(await expectSuccess("task", "result", "shout", id), '"NOW"\n');
    await stopWorker(running);
    assert.equal(await expectSuccess("schedule", "remove", "often"), "often removed\n");
    assert.equal((await cli("schedule", "trigger", "often")).code, 1);
  });

  test("each usage error prints one line and exits with code 2", async () => {
    const file = (name: string, text: string): string => {
      writeFileSync(join(folder, name), text);
      return join(folder, name);
    };
    const cases: readonly (readonly [readonly string[], number, RegExp])[] = [
      [["task", "submit", "shout", "hello"], 2, /must be JSON/],
      [["task", "submit", "shout", "--after", "one"], 2, /type=id/],
      [["task", "submit", "a//b"], 2, /"a\/\/b" cannot name a task/],
      [["task", "submit", "shout", "--join", "any"], 2, /Allowed choices/],
      [["queue", "replay", "mail"], 2, /a message ID or --all/],
      [["schedule", "add", "x", "--task", "shout"], 2, /one of --cron and --every/],
      [["schedule", "add", "x", "--task", "shout", "--cron", "every day"], 2, /every day/],
      [["worker", join(folder, "nothing.mjs")], 2, /nothing\.mjs cannot be loaded/],
      [["worker", file("none.mjs", "export const a = 1;")], 2, /no default export/],
      [["worker", file("empty.mjs", "export default {};")], 2, /exports no handlers/],
      [["worker", file("odd.mjs", "export default { a: 7 };")], 2, /exports 7 for task type a/],
    ];
    for (const [args, code, line] of cases) {
      const outcome = await cli(...args);
      assert.match(outcome.stderr, line);
      assert.equal(outcome.code, code, outcome.stderr);
      assert.equal(outcome.stderr.trimEnd().split("\n").length, 1, outcome.stderr);
    }
  });
});

test("worker passes a module's worker options on", async () => {
  const file = join(folder, "options.mjs");
  const module = `export default (q) => {
    const define = q.tasks.define.bind(q.tasks);
    q.tasks.define = (...args) => ({
      start: (options) => (console.log(JSON.stringify(options)), define(...args).start(options)),
    });
    return { once: { handler() {}, attempts: 1, eagerStart: true, sharedStarts: true } };
  };`;
  writeFileSync(file, module);
  const running = new RunningCommand(["worker", file], { env });
  await running.waitForOutput(/working on once\n/);
  const { stdout, stderr } = await stopWorker(running);
  assert.deepEqual(JSON.parse(stdout.split("\n")[0]), { eagerStart: true, sharedStarts: true });
  assert.doesNotMatch(stderr, /unknown/i);
});

test("worker --total-concurrency gives one limit to all types, including batches", async () => {
  const file = join(folder, "total.mjs");
  const module = `export default (q) => {
    const [define, limits] = [q.tasks.define.bind(q.tasks), new Set()];
    const log = ({ sharedLimit }) => console.log(limits.add(sharedLimit).size, "limit of", sharedLimit.concurrency);
    q.tasks.define = (...args) => ({
      start: (options) => (log(options), define(...args).start(options)),
      workBatch: (handler, options) => (log(options), define(...args).workBatch(handler, options)),
    });
    return { single() {}, bulk: { handler() {}, batch: { size: 2 } } };
  };`;
  writeFileSync(file, module);
  const running = new RunningCommand(["worker", file, "--total-concurrency", "3"], { env });
  await running.waitForOutput(/working on single, bulk\n/);
  assert.match((await stopWorker(running)).stdout, /^(1 limit of 3\n){2}/);
});

test("task list with -w json prints no library warning about unknown options", async () => {
  const { code, stderr } = await cli("task", "list", "unused", "-w", "json");
  assert.deepEqual([code, stderr], [0, ""]);
});

describe("saga", { timeout: 600_000 }, () => {
  test("a saga without a definition is listed as stuck, cancelled, and ended by skipping its step", async () => {
    const started = Promise.withResolvers<void>();
    const finish = Promise.withResolvers<void>();
    const run = (): Promise<void> => {
      started.resolve();
      return finish.promise;
    };
    const orders = q.sagas.define("order", saga().step("charge", { run, compensate: run }).step("ship", { run }));
    await orders.start(null, { id: "42" });
    await started.promise;
    const closed = orders.close();
    finish.resolve();
    await closed;
    const isStuck = async () => assert.equal((await orders.handle("42").status()).state, "stuck");
    await eventually("the saga is stuck", isStuck, { withinMs: 60_000, everyMs: 500 });
    assert.match(await expectSuccess("saga", "list", "--state", "stuck"), /^order\t42\tstuck\t.*no running process/);
    assert.match(await expectSuccess("saga", "cancel", "order", "42"), /skip\(\) each: charge\n$/);
    const { state, audit } = JSON.parse(await expectSuccess("saga", "skip", "order", "42", "charge", "-w", "json"));
    assert.deepEqual([state, audit[0].by], ["compensated", "command line"]);
    assert.match((await cli("saga", "retry", "order", "42")).stderr, /is compensated, not stuck/);
  });

  test("saga show prints a large output whole, and says what is missing of one that was not stored", async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const large = "x".repeat(1_000_000);
    const plan = saga()
      .step("large", { run: () => large })
      .step("huge", { run: () => ({ id: 7, body: large.repeat(15) }) });
    await using exports = q.sagas.define("export", plan);
    await (await exports.start(null, { id: "1" })).result();
    const { stdout, stderr } = await cli("saga", "show", "export", "1", "-w", "json");
    assert.deepEqual(JSON.parse(stdout).outputs, { large, huge: { id: 7 } });
    assert.match(
      stderr,
      /^step huge: the output has at least 150000\d\d bytes as JSON, limit is \d+ \(missing: body\)\n$/,
    );
    const [{ steps }] = JSON.parse(await expectSuccess("saga", "list", "export", "-w", "json")).sagas;
    assert.match(steps.large.missing, /quorate saga show/);
  });
});
