import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Client, History, matches, request } from "./testing/watch-fixture.ts";
import type { Watcher } from "./watch.ts";
import { WatchHub } from "./watch-hub.ts";

test("every watcher receives exactly the matching changes from its start revision, in order, or is notified of a compaction", async () => {
  const keys = ["a", "b", "ba", "c"];
  const step = fc.oneof(
    { weight: 6, arbitrary: fc.record({ op: fc.constant("change" as const), which: fc.nat(15), del: fc.nat(15) }) },
    { weight: 4, arbitrary: fc.record({ op: fc.constant("publish" as const) }) },
    {
      weight: 4,
      arbitrary: fc.record({ op: fc.constant("catchUp" as const), budget: fc.integer({ min: 1, max: 8 }) }),
    },
    {
      weight: 4,
      arbitrary: fc.record({
        op: fc.constant("watch" as const),
        key: fc.constantFrom("a", "b", "ba"),
        end: fc.constantFrom("", "c", "\0"),
        start: fc.integer({ min: -20, max: 5 }),
        prevKv: fc.boolean(),
        noPut: fc.boolean(),
        noDelete: fc.boolean(),
        slowness: fc.nat(2),
      }),
    },
    { weight: 3, arbitrary: fc.record({ op: fc.constant("resume" as const), watcherIndex: fc.nat(20) }) },
    { weight: 1, arbitrary: fc.record({ op: fc.constant("cancel" as const), watcherIndex: fc.nat(20) }) },
    { weight: 1, arbitrary: fc.record({ op: fc.constant("compact" as const), back: fc.nat(6) }) },
    { weight: 1, arbitrary: fc.record({ op: fc.constant("replace" as const), ahead: fc.nat(3) }) },
  );
  await fc.assert(
    fc.property(fc.array(step, { minLength: 30, maxLength: 150 }), (steps) => {
      const history = new History();
      let woken = false;
      const hub = new WatchHub(history, () => {
        woken = true;
      });
      const watchers: { watcher: Watcher; client: Client; first: number; cancelled: boolean }[] = [];

      const check = (): void => {
        for (const { watcher, client, first } of watchers) {
          const upTo = watcher.nextRevision;
          const wanted = history.all.filter(
            (record) => record.modRevision >= first && record.modRevision < upTo && matches(watcher.request, record),
          );
          assert.deepEqual(
            client.seen,
            wanted.map((record) => `${record.deleted ? "delete" : "put"} ${record.key}@${record.modRevision}`),
          );
          if (client.ended)
            assert.ok(
              upTo < (client.compactedAt ?? 0),
              "the watcher ended although its next revision was not compacted",
            );
          for (const { kv, prevKv } of client.received) {
            if (!watcher.request.prevKv) assert.equal(prevKv, null);
            else if (prevKv !== null) assert.ok(prevKv.key === kv.key && prevKv.modRevision < kv.modRevision);
            else if (kv.version > 1) assert.ok(kv.modRevision <= history.compactRevision);
          }
        }
        assert.equal(hub.size, watchers.filter(({ client, cancelled }) => !client.ended && !cancelled).length);
        assert.ok(!hub.hasWork || woken, "the hub has work but did not call wake");
      };

      for (const each of steps) {
        switch (each.op) {
          case "change": {
            const names = keys.filter((_, at) => (each.which & (1 << at)) !== 0);
            if (names.length > 0) history.change(...names.map((key, at) => (each.del & (1 << at) ? `-${key}` : key)));
            break;
          }
          case "publish":
            hub.publish();
            break;
          case "catchUp":
            woken = hub.catchUp(each.budget);
            break;
          case "watch": {
            const start = each.start > -15 ? Math.max(1, history.revision + each.start) : 0;
            const { key, end, prevKv, noPut, noDelete, slowness } = each;
            const client = new Client(slowness);
            const watcher = hub.watch(request(key, end, start, { prevKv, noPut, noDelete }), client);
            const first = start === 0 ? history.revision + 1 : start;
            watchers.push({ watcher, client, first, cancelled: false });
            break;
          }
          case "resume": {
            const found = watchers[each.watcherIndex];
            if (found === undefined || found.client.ended) break;
            found.client.paused = false;
            found.watcher.resume();
            break;
          }
          case "cancel": {
            const found = watchers[each.watcherIndex];
            if (found === undefined || found.client.ended) break;
            found.cancelled = true;
            found.watcher.cancel();
            break;
          }
          case "compact":
            hub.publish();
            history.compactRevision = Math.max(history.compactRevision, history.revision - each.back);
            hub.compacted();
            break;
          case "replace":
            for (let n = 0; n < each.ahead; n++) history.change("a");
            hub.replaceSource(history);
            break;
        }
        check();
      }
      hub.publish();
      for (let rounds = 0; rounds < 1_000; rounds++) {
        for (const { watcher, client, cancelled } of watchers) {
          if (!client.paused || client.ended || cancelled) continue;
          client.paused = false;
          watcher.resume();
        }
        if (!hub.catchUp(5) && watchers.every(({ client, cancelled }) => !client.paused || client.ended || cancelled))
          break;
      }
      check();
      for (const { watcher, client, cancelled } of watchers) {
        if (!client.ended && !cancelled)
          assert.ok(watcher.nextRevision > history.revision, "the watcher never caught up");
      }
    }),
    { numRuns: 400 },
  );
});
