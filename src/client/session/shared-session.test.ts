import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { deleteRequest, putRequest } from "../kv/requests.ts";
import type { Session } from "./session.ts";
import { SharedSession } from "./shared-session.ts";

test("TTLs that round to the same number of seconds share a session, and close() ends all sessions", async () => {
  const world = new MemoryWorld();
  const shared = new SharedSession(world.client().store);
  const open = (ttlMs: number): Promise<Session> => world.runUntil(shared.withTtl(ttlMs).current());
  const sessions = [await open(2_500), await open(3_000), await open(60_000), await open(10_000)];
  assert.deepEqual(
    sessions.map(({ ttlMs }) => ttlMs),
    [3_000, 3_000, 60_000, 10_000],
  );
  assert.equal(sessions[0], sessions[1]);
  assert.equal(sessions[3], await shared.current());
  await world.runUntil(shared.close());
  for (const { signal } of sessions) assert.equal(signal.reason.code, "SESSION_CLOSED");
  await assert.rejects(open(4_000), { code: "CLOSED" });
});

test("a session with its own TTL lives while it is in use, is revoked when idle, and is then replaced", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const source = new SharedSession(store).withTtl(60_000);
  const session = await world.runUntil(source.current());
  const release = session.onEnd(() => undefined);
  await world.advance(120_000);
  assert.ok(session.check());
  release();
  await world.advance(5_100);
  assert.equal((await world.runUntil(store.leaseState(session.id, false))).ttlSeconds, -1);
  assert.ok((await world.runUntil(source.current())).check());
});

for (const key of ["cooldown", "barrier/deploy//closed"]) {
  test(`an idle session with its own TTL lives as long as the key ${key} is attached to it`, async () => {
    const world = new MemoryWorld();
    const { store } = world.client();
    const session = await world.runUntil(new SharedSession(store).withTtl(60_000).current());
    await world.runUntil(store.put(putRequest(key, "1", session.id)));
    await world.runUntil(store.put(putRequest(`session/${session.id.toString(16)}`, "", session.id)));
    await world.advance(120_000);
    assert.ok((await world.runUntil(store.leaseState(session.id, true))).keys.includes(key));
    await world.runUntil(store.deleteRange(deleteRequest(key)));
    await world.advance(5_100);
    assert.equal((await world.runUntil(store.leaseState(session.id, false))).ttlSeconds, -1);
  });
}
