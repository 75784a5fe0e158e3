/** End-to-end tests of `semaphore`, `elect`, `counter` and read-write locks. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { connect } from "../../src/index.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { type CommandOutcome, quorate, RunningCommand } from "./command.ts";

let cluster: ClusterUnderTest;
let env: Record<string, string>;

before(async () => {
  cluster = await ClusterUnderTest.start({ size: 1 });
  // Long timeouts allow for a busy machine.
  env = { QUORATE_ENDPOINTS: cluster.member(0).endpoint, QUORATE_DIAL_TIMEOUT: "20s", QUORATE_COMMAND_TIMEOUT: "20s" };
});
after(async () => {
  RunningCommand.killAll();
  await cluster?.stop();
});

function cli(...args: readonly string[]): Promise<CommandOutcome> {
  return quorate(args, { env });
}

function start(...args: readonly string[]): RunningCommand {
  return new RunningCommand(args, { env });
}

/** Starts a subcommand with a long-running child process, and waits until the child prints its fencing token. */
async function startHolder(...args: readonly string[]): Promise<RunningCommand> {
  const command = start(...args, "--", "sh", "-c", 'echo "fence $QUORATE_FENCE"; exec sleep 1000');
  await command.waitForOutput(/fence \d+\n/);
  return command;
}

function fenceOf({ stdout }: { readonly stdout: string }): number {
  return Number(/fence (\d+)/.exec(stdout)?.[1] ?? Number.NaN);
}

async function listContenders(...args: readonly string[]): Promise<string[]> {
  const { code, stdout, stderr } = await cli(...args, "--list");
  assert.equal(code, 0, stderr);
  // Remove the fencing token and lease columns, which vary between runs.
  return stdout
    .trim()
    .split("\n")
    .map((line) => line.replace(/, \d+, [0-9a-f]+/, ""));
}

async function terminate(...commands: readonly RunningCommand[]): Promise<void> {
  for (const command of commands) command.signal("SIGTERM");
  for (const command of commands) assert.equal((await command.ended()).code, 143);
}

test("a semaphore admits holders up to its number of permits", { timeout: 180_000 }, async () => {
  const semaphore = ["semaphore", "s", "--permits", "3"];
  const one = await startHolder(...semaphore, "--label", "one");
  const two = await startHolder(...semaphore, "--label", "two", "--take", "2");
  assert.equal((await cli(...semaphore, "--timeout", "0", "--", "true")).code, 75);
  assert.deepEqual(await listContenders(...semaphore), ["holds, 1, one", "holds, 2, two"]);
  await terminate(two);
  assert.equal((await cli(...semaphore, "--timeout", "0", "--take", "2", "--", "true")).code, 0);
  const other = await cli("semaphore", "s", "--permits", "4", "--", "true");
  assert.deepEqual([other.code, /3 permits, not 4/.test(other.stderr)], [69, true]);
  await terminate(one);
});

test("readers share a lock and exclude a writer", { timeout: 180_000 }, async () => {
  const one = await startHolder("lock", "rw", "--read", "--label", "one");
  const two = await startHolder("lock", "rw", "--read", "--label", "two");
  assert.equal((await cli("lock", "rw", "--write", "--timeout", "0", "--", "true")).code, 75);
  assert.deepEqual(await listContenders("lock", "rw", "--read"), ["holds, read, one", "holds, read, two"]);
  await terminate(one, two);
  assert.equal((await cli("lock", "rw", "--write", "--timeout", "0", "--", "true")).code, 0);
});

test("the first candidate becomes leader, and an observer sees each leader change", { timeout: 180_000 }, async () => {
  const observer = start("elect", "first", "--observe");
  await observer.waitForOutput(/^nobody leads\n/);
  const one = await startHolder("elect", "first", "--value", "one", "--label", "the first");
  await observer.waitForOutput(/^\d+, [0-9a-f]+, one\n/m);
  const two = start("elect", "first", "--value", "two", "--", "sh", "-c", 'echo "fence $QUORATE_FENCE"');
  await eventually(
    "both processes are listed as candidates",
    async () => assert.equal((await listContenders("elect", "first")).length, 2),
    {
      withinMs: 60_000,
    },
  );
  assert.deepEqual(await listContenders("elect", "first"), ["holds, one", "waits, two"]);
  await terminate(one);
  const second = await two.ended();
  assert.equal(second.code, 0);
  assert.ok(fenceOf(second) > fenceOf(one));
  await observer.waitForOutput(/^\d+, [0-9a-f]+, two\nnobody leads\n/m);
  observer.signal("SIGINT");
  await observer.ended();
});

test("the highest-ranked candidate becomes leader, and the previous leader's command gets SIGTERM", {
  timeout: 180_000,
}, async () => {
  const observer = start("elect", "ranked", "--observe", "--highest", "-w", "json");
  const script = 'trap "echo bye; exit 0" TERM; echo "fence $QUORATE_FENCE"; while :; do sleep 0.1; done';
  const low = start("elect", "ranked", "--number", "-1", "--value", "low", "--", "sh", "-c", script);
  await low.waitForOutput(/fence/);
  const high = await startHolder("elect", "ranked", "--number", "7", "--value", "high");
  const { code, stdout, stderr } = await low.ended();
  assert.equal(code, 74);
  assert.match(stdout, /bye/);
  assert.match(stderr, /^quorate: election "ranked" was yielded to a candidate with rank 7: terminating the command\n/);
  assert.ok(fenceOf(high) > fenceOf({ stdout }));
  await observer.waitForOutput(/"leader":\{"fence":\d+,"lease":\d+,"value":"high"\}\}/);
  observer.signal("SIGINT");
  await observer.ended();
  await terminate(high);
});

test("counter add does not convert a counter that other clients keep busy", { timeout: 120_000 }, async () => {
  await using stack = new AsyncDisposableStack();
  const clients = await Promise.all([1, 2].map(async () => stack.use(await connect(cluster.endpoints))));
  const [{ kv }] = clients;
  const key = "counter/busy//value";
  const { revision } = await kv.put(key, "0");
  const stop = new AbortController();
  const loops = clients.map(async (q) => {
    while (!stop.signal.aborted) await q.counter("busy", { layout: "single" }).add();
  });
  for (let n = 0; n < 3; n++) await cli("counter", "add", "busy");
  stop.abort();
  await Promise.all(loops);
  await kv.put(key, "-1");
  for await (const { value } of kv.watch({ prefix: key }, { from: revision })) {
    if (value === "-1") break;
    assert.match(value, /^\d+$/);
  }
});

test("a counter supports get, add and set, values beyond 64 bits, and concurrent additions", {
  timeout: 120_000,
}, async () => {
  assert.equal((await cli("counter", "get", "n")).stdout, "0\n");
  assert.equal((await cli("counter", "add", "n")).stdout, "1\n");
  assert.equal((await cli("counter", "add", "n", "-12345678901234567890")).stdout, "-12345678901234567889\n");
  assert.equal(
    (await cli("counter", "set", "n", "5", "-w", "json")).stdout,
    '{"name":"n","value":5,"previous":-12345678901234567889}\n',
  );
  assert.match((await cli("counter", "get", "n", "-w", "table")).stdout, /n/);
  const concurrent = await Promise.all([cli("counter", "add", "n", "10"), cli("counter", "add", "n", "20")]);
  assert.deepEqual(
    concurrent.map(({ code }) => code),
    [0, 0],
  );
  assert.equal((await cli("counter", "get", "n")).stdout, "35\n");
});
