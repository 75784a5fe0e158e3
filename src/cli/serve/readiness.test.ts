import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type JoiningReplica, waitUntilJoined } from "./readiness.ts";

test("a member is ready only after it has synced the entries that were committed when it joined", async () => {
  const engine = { leader: 1n, commit: 5, durableIndex: 0 };
  const listeners = new Set<() => void>();
  const replica = {
    memberId: 2n,
    keyspace: { members: new Map([[2n, { name: "m", clientUrls: [] }]]) },
    status: () => ({ engine }),
    linearize: (done: (error: null) => void) => done(null),
    onStatusChange(listener: () => void) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  } as unknown as JoiningReplica;
  const ready = waitUntilJoined(replica, { name: "m", advertiseClientUrls: [] }).then(() => true);
  assert.equal(await Promise.race([ready, setImmediate(false)]), false);
  Object.assign(engine, { commit: 9, durableIndex: 5 });
  for (const listener of listeners) listener();
  assert.equal(await ready, true);
});
