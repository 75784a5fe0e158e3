/** A group's retention and its parent's cleanup, on PostgreSQL and under hooks. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/postgres/index.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT } from "./guard-support.ts";

describe("groups under hooks", { skip: missing(POSTGRES), timeout: 120_000 }, () => {
  let server, q;
  before(async () => {
    server = await PostgresServer.start();
    const hook = (_, next) => next();
    q = await connect(server.connectionString, { hooks: { run: hook, step: hook } });
  });
  after(() => q?.close().finally(() => server.stop()));

  /** Returns the whole days that remain for the keys of a type's finished tasks. */
  async function retentionOf(type) {
    const kvs = await Array.fromAsync(q.kv.range({ prefix: `task/${type}//` }));
    const leases = new Set(kvs.filter(({ key }) => /\/\/(t|r|n|archive)\/.*group/.test(key)).map(({ lease }) => lease));
    const states = await Promise.all([...leases].map((lease) => q.store.leaseState(lease, false)));
    return new Set(states.map(({ ttlSeconds }) => Math.floor(ttlSeconds / 86_400)));
  }

  test("results are held while the parent waits, and get the usual lease when it is done", async () => {
    const sizes = [1, 2_000, 1_200_000, 2_000];
    const text = q.tasks.define("text", (size, task) => task.step("size", () => size).then(() => "x".repeat(size)));
    const report = q.tasks.define("report", async (_, task) => {
      const texts = task.group("texts", text);
      await texts.add("all", () => sizes.map((input) => ({ input, labels: { tenant: "acme" } })));
      await texts.settled();
      await task.receive("repaired");
    });
    text.start();
    const worker = report.start();
    const handle = await report.submit(null);
    const areDone = async () => assert.equal(await text.count({ state: "done" }), sizes.length);
    await eventually("the members are done", areDone, { withinMs: 15_000 });
    assert.deepEqual(await retentionOf("text"), new Set([17]));
    await handle.send("repaired", true);
    await handle.result(LIMIT);
    await worker.drain(LIMIT);
    assert.deepEqual(await retentionOf("text"), new Set([1]));
    assert.deepEqual(await Array.fromAsync(handle.group("texts").results(), ({ result }) => result.length), sizes);
  });

  test("a cancelled parent's cleanup follows a member that ignores its signal", async () => {
    const [events, started] = [[], Promise.withResolvers()];
    const row = q.tasks.define("row", async (_, { signal }) => {
      started.resolve();
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      await delay(1_000);
      events.push("insert");
    });
    const importing = q.tasks.define("import", async (_, task) => {
      task.onCancel("delete", () => void events.push("cleanup"));
      const rows = task.group("rows", row);
      await rows.add("all", () => [{ input: null }]);
      await rows.settled();
    });
    row.start();
    importing.start();
    const handle = await importing.submit(null);
    await started.promise;
    await handle.cancel();
    await assert.rejects(handle.result(LIMIT), { code: "TASK_CANCELLED" });
    assert.deepEqual(events, ["insert", "cleanup"]);
  });
});
