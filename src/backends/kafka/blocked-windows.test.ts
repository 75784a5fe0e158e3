import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeClock } from "../../shared/node/clock.ts";
import { BlockedWindows } from "./blocked-windows.ts";
import { Window } from "./window.ts";

test("a full window is reported once if its oldest record stays, and not while it advances", async (t) => {
  const warnings = [];
  t.mock.method(process, "emitWarning", (message) => void warnings.push(message));
  let offset = 0;
  const read = () => ({ offset: offset++, key: Buffer.from("slow"), value: Buffer.alloc(100), headers: [] });
  const window = new Window({ partition: 3, read }, { freeBytes: 10_000 });
  let held = window.take(true);
  assert.equal(window.blocker, undefined);
  assert.equal(window.take(true), undefined);
  const counts = [];
  const lifetime = {
    isDone: false,
    sleep: async () => {
      lifetime.isDone = counts.push(warnings.length) === 5;
      if (counts.length > 2) return;
      window.finish(held);
      held = window.take(true);
      window.take(true);
    },
  };
  await new BlockedWindows(nodeClock, 'group "g"').check(window, lifetime);
  assert.deepEqual(counts, [0, 0, 0, 1, 1]);
  assert.match(warnings[0], /partition 3 of group "g" is blocked by the unfinished key "slow"/);
});
