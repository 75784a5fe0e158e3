/** The default of `outageTimeoutMs`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterContext } from "../../../src/client/session/cluster-context.ts";
import { Quorate } from "../../../src/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";

for (const members of [1, 2]) {
  test(`a call ends in a long outage of 1 of ${members} members, but not in a short one or for its length`, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    await using cluster = await testCluster({ members, clock: "manual" });
    const options = [{}, { outageTimeoutMs: 60_000 }, { outageTimeoutMs: Number.POSITIVE_INFINITY }] as const;
    const clients = await Promise.all(options.map((each) => cluster.connect(each)));
    // A second client of a store keeps the limit of the first.
    for (const { store } of clients) assert.ok(new Quorate(store));
    await cluster.play(Promise.all(clients.map((q) => q.tasks.type("t").submit(0))));
    const submitThroughOutage = async (ms: number): Promise<string> => {
      cluster.member(0).crash();
      const outcomes = clients.map((q) =>
        q.tasks
          .type("t")
          .submit(1)
          .then(
            () => "ok",
            ({ code }) => code,
          ),
      );
      await cluster.advance(ms);
      await cluster.member(0).restart();
      return (await cluster.play(Promise.all(outcomes))).join();
    };
    using longCall = clusterContext(clients[0].store);
    for (let count = 0; count < 3; count++) {
      assert.equal(await submitThroughOutage(6_000), "ok,ok,ok");
      await cluster.advance(5_000);
    }
    assert.equal(longCall.isDone, false);
    assert.match(await submitThroughOutage(25_000), /^(TIMEOUT|OUTCOME_UNKNOWN),ok,ok$/);
    assert.match(longCall.reason.message, /for 15000 ms.*outageTimeoutMs/);
  });
}

test("a scheduler outlasts it", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect();
  await cluster.play(q.schedules.put("tick", { everyMs: 10_000, task: "tick" }));
  const stop = new AbortController();
  const scheduler = q.schedules.run({ signal: stop.signal });
  const ticks = async () => (await cluster.play(Array.fromAsync(q.tasks.type("tick").list()))).length;
  await cluster.advance(1_000);
  cluster.member(0).crash();
  await cluster.advance(120_000);
  await cluster.member(0).restart();
  const before = await ticks();
  await cluster.advance(90_000);
  assert.ok((await ticks()) >= before + 7);
  stop.abort();
  await cluster.play(scheduler);
});
