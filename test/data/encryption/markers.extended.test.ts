/** Sends values that look like markers through HTTP, the dashboard and SQL, all of which have the keys. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { openSchema, WAIT } from "../../backends/postgres/inbox-fixture.ts";
import { caller, startDashboard } from "../../integrations/dashboard/fixture.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { CODEC, ENVELOPE, KEYS } from "./lookalikes.ts";

let cluster;
before(async () => {
  cluster = await startDashboard();
  cluster.q.tasks.type("secret", { codec: CODEC });
});
after(() => cluster.close());

test("an HTTP caller gets its own lookalike back as a reply, progress, result and stream entry", async () => {
  const type = cluster.q.tasks.define("form", async ({ field }, task) => {
    await task.progress(field);
    await task.append("entries", field);
    await (await task.receiveRequest("ask")).reply(field);
    return (await task.receive("end")).field;
  });
  await using _ = type.start();
  const token = "a".repeat(32);
  const api = taskApi({ types: [type], authorize: token });
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const call = async (method, path, body?) => {
    const request = new Request(`http://localhost/tasks/form/1${path}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    return await (await api.fetch(request)).text();
  };
  await call("PUT", "", { input: { field: ENVELOPE } });
  assert.deepEqual(JSON.parse(await call("POST", "/requests/ask", { id: "a" })).reply, ENVELOPE);
  assert.deepEqual(JSON.parse(await call("GET", "")).progress, ENVELOPE);
  await call("POST", "/messages/end", { value: { field: ENVELOPE } });
  await type.handle("1").result(WAIT);
  assert.deepEqual(JSON.parse(await call("GET", "")).result, ENVELOPE);
  assert.ok((await call("GET", "/streams/entries")).includes(JSON.stringify(ENVELOPE)));
});

test("the dashboard shows a lookalike as it is", async (t) => {
  const { q, endpoints } = cluster;
  const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { endpoints, encryptionKeys: KEYS });
  t.after(() => server.close());
  const call = caller(server.url);
  for (const type of ["plain", "secret"]) {
    for (const input of [ENVELOPE, { "$quorate.text": "devalue:[1]" }]) {
      const { id } = await q.tasks.type(type).submit(input);
      await q.schedules.put("s", { everyMs: 1e9, task: type, input });
      assert.deepEqual(JSON.parse((await call("getTask", { type, id })).input.text), input);
      assert.deepEqual(JSON.parse((await call("listSchedules", {})).rows[0].input.text), input);
    }
  }
});

test("an input from SQL is plain JSON, whatever its shape", { skip: missing(POSTGRES) }, async (outer) => {
  const server = await PostgresServer.start();
  outer.after(() => server.stop());
  for (const codec of [undefined, encrypted({ keys: KEYS, allowPlaintext: true })]) {
    await outer.test(codec ? "encrypted" : "plain", async (t) => {
      const { q, submit } = await openSchema(t, server.connectionString);
      const type = q.tasks.define("echo", (input) => input, { codec });
      type.start();
      for (const input of [ENVELOPE, { ...ENVELOPE, "$quorate.escaped": "+" }]) {
        assert.deepEqual(await type.handle(await submit("'echo', $1::jsonb", [input])).result(WAIT), input);
      }
    });
  }
});
