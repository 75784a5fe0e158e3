import assert from "node:assert/strict";
import { test } from "node:test";
import { ClientLog } from "../../shared/arguments/warning.ts";
import { FakeWorld, TTL_MS } from "./testing/fake-backend.ts";

test("a backend's lock is logged when it is lost, and not when it is released", async (t) => {
  const { mock } = t.mock.method(ClientLog.prototype, "write");
  const world = new FakeWorld();
  const { q, backend } = world.connect();
  await world.runUntil((await world.runUntil(q.lock("released").acquire())).release());
  await world.runUntil(q.lock("lost").acquire());
  backend.fault = () => "loseRequest";
  await world.advance(TTL_MS);
  const code = "QUORATE_SESSION_LOST";
  const entries = mock.calls.map((call) => call.arguments[1]).filter((fields) => fields["code"] === code);
  assert.deepEqual(entries, [{ code, blockedMs: 0, locks: ['lock "lost"'] }]);
});
