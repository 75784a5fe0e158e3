/** When the removal of finished tasks waits for the inbox. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { grantScript } from "../../../src/backends/postgres/sql/script.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, WAIT } from "./inbox-fixture.ts";

const REMOVALS = [
  (q, call) => q.tasks.type("report").handle("r").remove(call).then(Number),
  (q, call) => q.tasks.type("report").purge({ state: "cancelled", ...call }),
  (q, call) => q.tasks.purge({ state: ["done", "cancelled"], ...call }),
];
const removeFailed = (q, call) => q.tasks.type("report").removeFailed(call);

describe("removing finished tasks beside an inbox", { skip: missing(POSTGRES), timeout: 600_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  /** The inbox keeps its rows, so a call that waits for them never ends. The client has only the documented grants. */
  async function setUp(t) {
    const { q: owner, schema, pool, open, transact } = await openSchema(t, server.connectionString);
    await pool.query(`CREATE FUNCTION ${schema}.keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
      CREATE TRIGGER keep BEFORE DELETE ON ${schema}.inbox FOR EACH ROW EXECUTE FUNCTION ${schema}.keep();
      CREATE ROLE ${schema} LOGIN PASSWORD 'secret'; ${grantScript(schemaNamed(schema), schema)}`);
    const url = Object.assign(new URL(server.connectionString), { username: schema, password: "secret" });
    const cancelReport = async () => await (await owner.tasks.type("report").submit(null, { id: "r" })).cancel();
    const sendTo = (type) => transact((tx) => tx.send(owner.tasks.type(type).handle("r"), "m", 1));
    await transact((tx) => tx.submit(owner.tasks.type("import"), null));
    return { q: await open(url.href), cancelReport, sendTo };
  }

  test("does not wait for other tasks, or for the messages to another type", async (t) => {
    const { q, cancelReport, sendTo } = await setUp(t);
    await cancelReport();
    assert.equal(await REMOVALS[2](q, WAIT), 1);
    await sendTo("other/report");
    for (const remove of REMOVALS.slice(0, 2)) {
      await cancelReport();
      assert.equal(await remove(q, WAIT), 1);
    }
    assert.equal(await removeFailed(q, WAIT), 0);
  });

  test("waits for a message to the type", async (t) => {
    const { q, cancelReport, sendTo } = await setUp(t);
    await cancelReport();
    await sendTo("report");
    const calls = [...REMOVALS, removeFailed].map((remove) => remove(q, { timeoutMs: 500 }));
    await Promise.all(calls.map((call) => assert.rejects(call, { code: "TIMEOUT" })));
    assert.equal((await q.tasks.type("report").handle("r").status()).state, "cancelled");
  });
});
