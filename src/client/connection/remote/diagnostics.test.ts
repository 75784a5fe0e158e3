import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../../errors.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { fromQuorate } from "../no-space.ts";
import { DiagnosticsRecorder } from "../testing/diagnostics-recorder.ts";
import { errorResponse } from "./testing/scripted-member.ts";
import { putRequest, putResponse, StoreFixture } from "./testing/store-fixture.ts";

test("a store publishes calls, retries and state changes", async () => {
  const world = new StoreFixture();
  const { diagnostics, on } = bound(new DiagnosticsRecorder());
  const members = world.members("a:1", "b:1");
  let attempts = 0;
  for (const member of members) {
    member.on(methods.put, () => {
      attempts++;
      if (attempts === 1) throw errorResponse(etcdErrors.noLeader());
      return putResponse(2);
    });
  }
  const store = world.store(members, { diagnostics });
  const key = byteStringOfText("ü");
  await world.runUntil(store.put(putRequest(key, "v")));
  await assert.rejects(world.runUntil(store.put(putRequest("k", "v"), { signal: AbortSignal.abort() })), {
    code: "ABORTED",
  });
  const [retry, ...retries] = on("quorate:retry");
  assert.deepEqual([retry?.what, retry?.error.code, retries.length], ['put "ü"', "NO_LEADER", 0]);
  assert.match(retry?.endpoint ?? "", /^[ab]:1$/);
  const [call, ...calls] = on("quorate:call");
  assert.equal(call?.store, store);
  assert.deepEqual([call?.what, call?.error, calls.length], ['put "ü"', null, 0]);
  assert.ok((call?.tookMs ?? -1) >= 0);
  await store.close();
  const states = on("quorate:status").map(({ state }) => state.is);
  assert.deepEqual([states[0], states.at(-1)], ["connected", "closed"]);
  assert.ok(states.includes("leaderless") || states.filter((is) => is === "connected").length > 1);
});

test("a call that a member rejects is published with its error", async () => {
  const world = new StoreFixture();
  const { diagnostics, on } = bound(new DiagnosticsRecorder());
  const members = world.members("a:1");
  members[0]?.on(methods.put, () => {
    throw fromQuorate(errorResponse(etcdErrors.noSpace()));
  });
  const store = world.store(members, { diagnostics });
  await assert.rejects(world.runUntil(store.put(putRequest("k", "v"))), { code: "NO_SPACE" });
  const [call] = on("quorate:call");
  assert.ok(call?.error instanceof QuorateError);
  assert.equal(call.error.code, "NO_SPACE");
});

function bound(listener: DiagnosticsRecorder): Pick<DiagnosticsRecorder, "diagnostics" | "on"> {
  return { diagnostics: listener.diagnostics, on: (name) => listener.on(name) };
}
