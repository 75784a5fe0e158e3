/** Nothing that does real work starts while `QUORATE_REPLAY` is set. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { relay, saga, start } from "../../../src/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";
import { quorate } from "../../cli/command.ts";

test("workers, consumers, relays, leaders and schedulers throw, and take no work", async (t) => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect();
  let calls = 0;
  const handler = async (): Promise<void> => {
    calls++;
  };
  const [type, queue, group] = [q.tasks.define("t", handler), q.queue("q"), q.topic("t").group("g")];
  await cluster.play(
    Promise.all([type.submit(null), queue.send("a"), q.schedules.put("s", { task: "t", everyMs: 1_000 })]),
  );
  process.env["QUORATE_REPLAY"] = "1";
  t.after(() => delete process.env["QUORATE_REPLAY"]);
  const refusal = { code: "FAILED_PRECONDITION", message: /cannot start while QUORATE_REPLAY .* export default \(q\)/ };
  assert.throws(() => type.start(), refusal);
  assert.throws(() => type.work(handler), refusal);
  assert.throws(() => type.workBatch(handler), refusal);
  for (const source of [queue, group]) {
    assert.throws(() => source.process(handler), refusal);
    assert.throws(() => source.processBatch(handler), refusal);
    assert.throws(() => source.consumer(), refusal);
    assert.throws(() => relay(source, q.queue("other")), refusal);
  }
  await assert.rejects(q.partitions("p", { count: 1 }).own(handler), refusal);
  await assert.rejects(q.election("e").keepLeading(handler), refusal);
  await assert.rejects(q.schedules.run(), refusal);
  await cluster.advance(3_000);
  assert.deepEqual([calls, await cluster.play(type.count()), await cluster.play(type.workers())], [0, 1, []]);
  process.env["QUORATE_REPLAY"] = "";
  type.start();
  await cluster.advance(1_000);
  assert.equal(calls, 1);
});

test("a saga can be defined, but is left to other processes", async (t) => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const [q, other] = [await cluster.connect(), await cluster.connect()];
  const ran: string[] = [];
  const planOf = (name: string) => saga().step("a", { run: () => void ran.push(name) });
  const orphan = await cluster.play(q.sagas.type("s").start(null));
  process.env["QUORATE_REPLAY"] = "1";
  t.after(() => delete process.env["QUORATE_REPLAY"]);
  const own = await cluster.play(q.sagas.define("s", planOf("replay")).start(null));
  await cluster.advance(3_000);
  assert.deepEqual([ran, await cluster.play(q.kv.count({ prefix: "saga/s//d/" }))], [[], 0]);
  delete process.env["QUORATE_REPLAY"];
  other.sagas.define("s", planOf("worker"));
  await cluster.play(Promise.all([orphan.result(), own.result()]));
  assert.deepEqual(ran, ["worker", "worker"]);
});

test("quorate task replay ends with the module's right form if it is given a file that starts a worker", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-replay-"));
  t.after(() => rmSync(cwd, { recursive: true, force: true }));
  const dataDir = join(cwd, "data");
  await using q = await start({ dataDir, shared: true });
  const handle = await q.tasks.type("t").submit(null);
  writeFileSync(
    join(cwd, "worker.mjs"),
    `import { start } from "${import.meta.resolve("../../../src/index.ts")}";
    const q = await start({ dataDir: ${JSON.stringify(dataDir)}, shared: true });
    await Promise.all([q.schedules.run(), q.tasks.define("t", () => 1).start().ended]);`,
  );
  const { code, stderr } = await quorate(["task", "replay", "worker.mjs", "--data-dir", dataDir], { cwd });
  assert.match(stderr, /a worker of task type "t" cannot start .* export default \(q\) => \(\{ order: \{ handler/);
  assert.equal(code, 2);
  assert.equal((await handle.status()).state, "waiting");
});
