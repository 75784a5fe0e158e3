/** Under an old snapshot, every routed write passes over the dead rows of the table `interest`. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT, open } from "./clients.ts";
import { traffic } from "./routing-support.ts";

test("requests to another process are notified without new interests", { skip: missing(POSTGRES) }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start({ settings: { fsync: "off" } }), (started) => started.stop());
  // Only a notification makes its watches read the log.
  const q = stack.use(await open(server.connectionString, { schema: "quorate", pollMs: 3_600_000 }));
  const program = join(import.meta.dirname, "programs/replying-worker.ts");
  stack.use(spawn(process.execPath, [program, server.connectionString, "quorate"], { stdio: "inherit" }));
  const chat = q.tasks.type("chat");
  const handles = await Array.fromAsync({ length: 12 }, () => chat.submit(null));
  const converse = async (handle) => {
    for (let turn = 0; turn < 5; turn++) assert.equal(await handle.request("say", turn, LIMIT), turn);
    assert.equal(await handle.result(LIMIT), "done");
  };
  for (const handle of handles.slice(0, 4)) await converse(handle);
  assert.ok(q.store.routing.carriesEvents);
  const seen = traffic(t);
  for (const handle of handles.slice(4)) await converse(handle);
  assert.deepEqual(
    seen.statements.filter((text) => text.includes("set_interests")),
    [],
  );
});
