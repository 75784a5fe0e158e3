import assert from "node:assert/strict";
import { test } from "node:test";
import { Cron } from "croner";
import { Participants } from "../client/coordination/testing/participants.ts";
import { Quorate } from "./quorate.ts";

test("many schedules are loaded, fired and checked in batches, and each fires once", async ({ mock }) => {
  const world = new Participants();
  const { store } = world.client();
  const q = new Quorate(store);
  const minute = new Date(store.clock.wallClock() + 120_000).getUTCMinutes();
  const schedule = { cron: `${minute} * * * *`, task: "digest" };
  await world.runUntil(Promise.all(Array.from({ length: 450 }, (_, at) => q.schedules.put(`user-${at}`, schedule))));
  const evaluationsAt = new Map<number, number>();
  const nextRun = Reflect.get(Cron.prototype, "nextRun");
  mock.method(Cron.prototype, "nextRun", function (this: Cron, after: Date) {
    evaluationsAt.set(store.clock.now(), (evaluationsAt.get(store.clock.now()) ?? 0) + 1);
    return nextRun.call(this, after);
  });
  const stop = new AbortController();
  const running = q.schedules.run({ signal: stop.signal });
  await world.advance(240_000);
  stop.abort();
  await world.runUntil(running);
  assert.equal((await world.runUntil(q.tasks.type("digest").length())).waiting, 450);
  const maxEvaluations = Math.max(...evaluationsAt.values());
  assert.ok(
    maxEvaluations > 0 && maxEvaluations <= 300,
    `${maxEvaluations} schedule patterns were evaluated without yielding to the event loop`,
  );
});
