/** A scheduler before 0.4 cannot keep to a schedule's bounds, so it must leave that schedule alone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Quorate } from "../../src/client/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { checkOut, missingHistory, releases, releasesSince, V0_4 } from "./releases.ts";

for (const release of releases()) {
  const hasBounds = releasesSince(V0_4[0]).includes(release);
  test(`a scheduler of ${release} ${hasBounds ? "keeps to the bounds" : "runs only the schedules without bounds"}`, {
    skip: missingHistory(release),
  }, async () => {
    const old = await import(pathToFileURL(`${checkOut(release, ["src", "package.json"])}/src/index.ts`).href);
    const world = new MemoryWorld();
    const [q, oldClient] = [new Quorate(world.client().store), new old.Quorate(world.client().store)];
    const waiting = async (type) => (await world.runUntil(q.tasks.type(type).length())).waiting;
    await world.runUntil(q.schedules.put("a", { everyMs: 1_000, task: "bounded", bounds: { maxRuns: 2 } }));
    await world.runUntil(q.schedules.put("b", { everyMs: 1_000, task: "plain", bounds: { maxRuns: undefined } }));
    const stop = new AbortController();
    const running = [oldClient.schedules.run({ signal: stop.signal })];
    await world.advance(5_500);
    assert.deepEqual([await waiting("bounded"), await waiting("plain")], [hasBounds ? 2 : 0, 5]);
    running.push(q.schedules.run({ signal: stop.signal }));
    await world.advance(5_000);
    assert.deepEqual([await waiting("bounded"), await waiting("plain")], [2, 10]);
    stop.abort();
    await world.runUntil(Promise.all(running));
  });
}
