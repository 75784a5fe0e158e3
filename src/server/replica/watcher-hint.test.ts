import assert from "node:assert/strict";
import { test } from "node:test";
import type { Status } from "../consensus/engine.ts";
import type { Transport } from "../peers/transport.ts";
import { decodeForward } from "./forward-frame.ts";
import { WatcherHint } from "./watcher-hint.ts";

test("a follower tells the leader when it gains watchers or has had none for a while, and again in a new epoch or on a new connection", () => {
  const sent: (boolean | null)[] = [];
  const presentIn = (frame: Uint8Array) => (decodeForward(frame) as { present: boolean }).present;
  const send: Transport["send"] = (_to, _group, _kind, pieces) => sent.push(...pieces.map(presentIn)) > 0;
  const hint = new WatcherHint({ group: 0, transport: { send } as Transport });
  const update = (watchers: number, now: number, epoch = 2): (boolean | null)[] => {
    hint.update({ role: "follower", leader: 1n, epoch } as Status, watchers, now);
    return sent.splice(0);
  };
  assert.deepEqual([update(0, 0), update(0, 1), update(1, 2)], [[false], [], [true]]);
  assert.deepEqual([update(0, 3), update(0, 2_000), update(0, 2_000, 3)], [[], [false], [false]]);
  hint.linkReplaced();
  assert.deepEqual(update(0, 2_000, 3), [false]);
});
