/** Tests unique keys on a real member, through the CLI and the HTTP API. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/index.ts";
import { taskApi } from "../../src/integrations/http/index.ts";
import { CURRENT } from "../upgrades/releases.ts";
import { Server } from "../upgrades/server.ts";
import { quorate } from "./command.ts";

test("task submit takes a unique key, and the HTTP API refuses one", async () => {
  await using server = await Server.create();
  await server.start(CURRENT);
  await using q = await connect(server.url);
  const [type, unique] = [q.tasks.type("t"), { key: "k", until: "finished" } as const];
  const submit = (...flags) =>
    quorate(["task", "submit", "t", "1", "--endpoints", server.url, "--unique-key", "k", ...flags]);
  const holder = await type.submit(1, { unique });
  assert.equal(String((await submit("--unique-until", "finished")).stdout), `${holder.id}\tduplicate\n`);
  assert.match((await submit()).stderr, /give --unique-key and --unique-until together/);
  assert.match((await submit("--unique-until", "started", "--lines")).stderr, /cannot be used with/);

  await using api = taskApi({ types: [type], authorize: () => true, submitOptions: () => ({ unique }) });
  for (const [body, message] of [
    [{ unique }, /unknown field .*unique/],
    [{}, /not supported over HTTP/],
  ] as const) {
    const request = { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
    const response = await api.fetch(new Request("http://localhost/tasks/t/a", request));
    assert.equal(response.status, 400);
    assert.match(await response.text(), message);
  }
});
