import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { States } from "./states.ts";
import { errorResponse } from "./testing/scripted-member.ts";
import { putRequest, putResponse, StoreFixture } from "./testing/store-fixture.ts";

test("states() yields the current state and then every change until the store is closed", async () => {
  const world = new StoreFixture();
  const [member] = world.members("a:1");
  assert.ok(member !== undefined);
  const store = world.store([member]);
  const seen: string[] = [];
  const done = (async () => {
    for await (const state of store.states()) {
      const detail = state.is === "connected" || state.is === "leaderless" ? state.endpoint : state.error?.message;
      seen.push(`${state.is} ${detail ?? ""}`.trim());
    }
  })();
  await world.advance(10);
  member.on(methods.put, () => {
    throw errorResponse(etcdErrors.noLeader());
  });
  await assert.rejects(world.runUntil(store.put(putRequest("a", "1"), { timeoutMs: 500 })), { code: "NO_LEADER" });
  member.on(methods.put, () => putResponse(2));
  await world.runUntil(store.put(putRequest("a", "1")));
  member.refusal = "away";
  member.breakAll("cut");
  await world.advance(1_000);
  member.refusal = null;
  await world.advance(5_000);
  await store.close();
  await store.close();
  await world.runUntil(done);
  assert.deepEqual(seen, [
    "connecting",
    "connected a:1",
    "leaderless a:1",
    "connected a:1",
    "connecting cut",
    "connecting away",
    "connected a:1",
    "closed",
  ]);
  assert.deepEqual(store.state, { is: "closed", error: null });
  const late: string[] = [];
  for await (const { is } of store.states()) late.push(is);
  assert.deepEqual(late, ["closed"]);
});

test("an iterator can be stopped while it waits for the next state", async () => {
  const states = new States().subscribe(() => ({ is: "connected", endpoint: "a:1" }));
  assert.equal((await states.next()).done, false);
  const waiting = states.next();
  await states.return();
  assert.equal((await waiting).done, true);
});
