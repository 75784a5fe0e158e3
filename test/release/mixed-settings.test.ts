/** A process of 0.4 runs beside a type's stored settings, on PostgreSQL behind a pooler. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { viewSettings } from "../../src/client/work/tasks/listing/settings-view.ts";
import { openSchema, WAIT } from "../backends/postgres/inbox-fixture.ts";
import { eventually } from "../support/eventually.ts";
import { PGBOUNCER, Pgbouncer } from "../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { checkOut, missingHistory, V0_4 } from "./releases.ts";

const keepMs = 30 * 86_400_000;
const WORKER = `
  import { connect } from "./src/client/backends/postgres/index.ts";
  const q = await connect(process.argv[1], { schema: process.argv[2], connectTimeoutMs: 60_000 });
  q.tasks.define("job", async () => (await q.workers()).map(({ pid }) => pid), { attempts: 1 }).start();
  process.stdin.resume().on("end", () => q.close());`;
const skip = missingHistory(V0_4[0]) || missing(POSTGRES) || missing(PGBOUNCER);

test("stored settings behind PgBouncer", { skip }, async (outer) => {
  await using running = new AsyncDisposableStack();
  const server = running.adopt(await PostgresServer.start(), (each) => each.stop());
  const pooler = running.adopt(await Pgbouncer.start(server, { app: { mode: "transaction" } }), (each) => each.stop());
  await outer.test("beside a worker of 0.4", async (t) => {
    const { q, schema, open, pool, submit, transact } = await openSchema(t, pooler.url("app"));
    const warnings = [];
    process.on("warning", ({ code, message }) => code?.startsWith("QUORATE_SETTINGS") && warnings.push(message));
    const cwd = checkOut(V0_4[0], ["src", "package.json"]);
    const old = spawn(process.execPath, ["--input-type=module", "-e", WORKER, pooler.url("app"), schema], {
      cwd,
      stdio: ["pipe", "ignore", "inherit"],
    });
    t.after(() => old.kill());
    const type = q.tasks.type("job");
    const until = (isReady) =>
      eventually(
        String(isReady),
        async () => assert.ok(isReady(await viewSettings(type.childType.typeContext, WAIT))),
        { withinMs: 120_000 },
      );
    await until(({ workerCount }) => workerCount === 1);

    const worker = (await open()).tasks.define("job", () => [], { keepMs }).start();
    await until(({ settings, differingWorkers }) => settings?.keepMs === keepMs && differingWorkers[0].pid === old.pid);
    const pids = new Set([old.pid, process.pid]);
    const { rows } = await pool.query(`SELECT pid FROM ${schema}.inspect_workers`);
    assert.deepEqual(new Set(rows.map(({ pid }) => Number(pid))), pids);
    await worker.pause();
    assert.deepEqual(new Set(await (await q.tasks.type("job", { attempts: 1 }).submit(null)).result(WAIT)), pids);
    assert.deepEqual(warnings, []);

    old.stdin.end();
    await until(({ workerCount }) => workerCount === 1);
    const staged = await transact((tx) => tx.submit(q.tasks.type("job", { attempts: 2 }), null));
    for (const id of [staged.id, await submit("'job', '1'::jsonb")]) {
      assert.equal(await type.handle(id).cancel(), true);
      const [{ lease }] = (await q.store.range(rangeRequest(`task/job//t/${id}`))).kvs;
      assert.ok((await q.store.leaseState(lease, false)).ttlSeconds * 1_000 > keepMs);
    }
    await eventually(
      "the producer is warned",
      () => assert.match(warnings.join(), /attempts is 2 in this client, but 5/),
      { withinMs: 180_000 },
    );
  });
});
