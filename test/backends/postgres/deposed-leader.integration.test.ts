/** A leader's watch of its key needs no connection of its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { missingPostgres, startPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open, until } from "./clients.ts";

test("with maxTotalConnections: 2, only the leader whose key is deleted stops", {
  skip: missingPostgres("postgres"),
}, async (t) => {
  const { server, stop } = await startPostgres("postgres");
  t.after(stop);
  const options = { schema: "elections", maxTotalConnections: 2 };
  await using first = await open(server.connectionString, options);
  await using second = await open(server.connectionString, options);
  const [deposed, ...others] = await Promise.all(
    ["a", "b", "c"].map((name) => first.election(name).campaign("", LIMIT)),
  );
  const successor = second.election("a").campaign("", LIMIT);
  successor.catch(() => undefined);
  await second.kv.delete(deposed.key);
  await until(() => assert.ok(deposed.signal.aborted));
  assert.equal(deposed.signal.reason.code, "EVICTED");
  assert.equal(await first.counter("calls").add(1, LIMIT), 1n);
  assert.deepEqual(
    [await successor, ...others].map(({ held }) => held),
    [true, true, true],
  );
});
