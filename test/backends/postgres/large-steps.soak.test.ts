/** Steps whose results exceed one request, on PostgreSQL. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../../upgrades/releases.ts";
import { largeSteps } from "../../upgrades/scenarios/large-steps.ts";
import { untilHanging, untilSuspended } from "../../upgrades/scenarios/scenario.ts";
import { application, LIMIT } from "./guard-support.ts";

const LARGE = "0123456789a".repeat(130_000);
// A checkout blocks the event loop, so it must precede the sessions.
const released = missingHistory(LATEST)
  ? null
  : await importEntryPoint(checkOut(LATEST, ["src", "package.json"]), "./postgres");

describe("large steps", { skip: missing(POSTGRES), concurrency: 2, timeout: 240_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  const complete = async ({ pool }, q, step, result, ending) => {
    const client = await pool.connect();
    await client.query("BEGIN");
    await q.inTransaction(client).complete(step, result);
    await client.query(ending);
    client.release();
  };
  const countSteps = (q, under = "") => q.kv.count({ prefix: `task/job//steps/t/${under}` });

  test("a result and a continuation's input survive a replay and a retry", async () => {
    await using app = await application(server.connectionString);
    await largeSteps.write({ q: app.q, name: "job" });
    await largeSteps.resume({ q: app.q, name: "job" });
  });

  test("a rollback deletes the chunks of its completion, also of the largest", async () => {
    await using app = await application(server.connectionString);
    const type = app.q.tasks.define("job", async (_, task) => {
      await task.step("debit", async (step) => {
        await complete(app, app.q, step, "x".repeat((14 << 20) - 2), "ROLLBACK");
        await complete(app, app.q, step, LARGE, "COMMIT");
      });
      await task.receive("go");
    });
    type.start();
    const handle = await type.submit(null, { id: "t" });
    await untilSuspended(handle);
    assert.ok((await handle.step("debit")).result === LARGE);
    assert.deepEqual([await countSteps(app.q, "z/"), await countSteps(app.q, "s/")], [6, 2]);
  });

  for (const version of ["this version", "the latest release"]) {
    for (const ending of ["COMMIT", "ROLLBACK"]) {
      test(`${version} resolves a ${ending} after a crash`, { skip: missingHistory(LATEST) }, async () => {
        const api = version === "the latest release" ? released : { connect };
        await using app = await application(server.connectionString);
        const options = { schema: app.schema, connectTimeoutMs: 60_000, sessionTtlMs: 10_000 };
        const crashing = await connect(server.connectionString, options);
        const handle = await app.q.tasks.type("job").submit(null, { id: "t" });
        await untilHanging(async (hang) => {
          const debit = (step) => complete(app, crashing, step, LARGE, ending).then(hang);
          crashing.tasks.type("job").work((_, task) => task.step("debit", debit));
        });
        await crashing.store.close();
        await using next = await api.connect(server.connectionString, options);
        next.tasks.type("job").work((_, task) => task.step("debit", () => "again"));
        assert.ok((await handle.result(LIMIT)) === (ending === "COMMIT" ? LARGE : "again"));
        assert.equal(await countSteps(app.q), 0);
      });
    }
  }
});
