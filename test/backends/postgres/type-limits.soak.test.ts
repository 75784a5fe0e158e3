/** `perType`, `keepMsByState` and `task.info()` with encryption, and with tasks from SQL. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until } from "./inbox-fixture.ts";

describe("limits of a type", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  test("three workers share the concurrency and the rate", async (t) => {
    const { q, open, pool, schema } = await openSchema(t, server.connectionString);
    const codec = encrypted({ keys: [{ id: "a", secret: randomBytes(32) }], allowPlaintext: true });
    const perType = { concurrency: 5, rate: { limit: 40, windowMs: 3_600_000 } };
    const type = q.tasks.type("t", { codec });
    await type.submitAll(Array.from({ length: 25 }, (_, input) => ({ input, key: "k" })));
    await pool.query(`SELECT ${schema}.submit('t', '1') FROM generate_series(1, 25)`);
    const [release, keys] = [Promise.withResolvers(), new Set()];
    let [running, peak] = [0, 0];
    const handler = async (_, task) => {
      keys.add(task.info().key);
      peak = Math.max(peak, ++running);
      await release.promise;
      await task.progress(1);
      running -= 1;
    };
    for (const { tasks } of [await open(), await open(), await open()])
      tasks.define("t", handler, { codec, perType, keepMsByState: { done: 600_000 } }).start({ concurrency: 4 });
    await until("five tasks run", () => running === 5);
    release.resolve();
    await until("the window is used", async () => {
      const { done, waiting } = await type.counts();
      return done === 40 && waiting === 10;
    });
    assert.deepEqual([peak, (await type.stages()).runnable.count, keys], [5, 0, new Set(["k", null])]);
  });
});
