/** Tests submissions from SQL transactions to an encrypted task type. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { openSchema, WAIT } from "../../backends/postgres/inbox-fixture.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

test("encrypted tasks on PostgreSQL", { skip: missing(POSTGRES) }, async (outer) => {
  const server = await PostgresServer.start();
  outer.after(() => server.stop());
  await outer.test("input from SQL runs only with allowPlaintext", async (t) => {
    const { q, submit, transact } = await openSchema(t, server.connectionString);
    const keys = [{ id: "a", secret: Buffer.alloc(32, 1) }];
    const type = q.tasks.define("echo", String, { codec: encrypted({ keys }) });
    const worker = type.start();
    assert.equal(await (await transact((tx) => tx.submit(q.tasks.type("echo"), 1))).result(WAIT), "1");
    const handle = type.handle(await submit("'echo', '2'::jsonb"));
    await assert.rejects(handle.result(WAIT), /the input is not encrypted/);
    await worker.drain();
    q.tasks.define("echo", String, { codec: encrypted({ keys, allowPlaintext: true }) }).start();
    await handle.retry();
    assert.equal(await handle.result(WAIT), "2");
  });
});
