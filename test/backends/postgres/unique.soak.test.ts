/** Unique keys on PostgreSQL. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { markers } from "../../jobs/unique-cases.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { uniqueKeys } from "../../upgrades/scenarios/unique-keys.ts";
import { openSchema } from "./inbox-fixture.ts";

describe("unique keys", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  test("are held until a task starts or finishes", async (t) => {
    const { q } = await openSchema(t, server.connectionString);
    await uniqueKeys.write({ q, name: "t" });
    await uniqueKeys.resume({ q, name: "t" });
  });

  test("of encrypted tasks are freed in bulk", async (t) => {
    const { q } = await openSchema(t, server.connectionString);
    const type = q.tasks.type("t", { codec: encrypted({ keys: [{ id: "a", secret: Buffer.alloc(32, "a") }] }) });
    const tasks = Array.from({ length: 120 }, (_, input) => ({
      input,
      unique: { key: `\0${input % 60}`, until: "finished" },
    }));
    for (const end of [() => type.cancelAll(), () => type.purge({ state: "waiting" })]) {
      await type.submitAll(tasks);
      assert.equal(await end(), 60);
      assert.equal(await markers(q), 0);
    }
  });
});
