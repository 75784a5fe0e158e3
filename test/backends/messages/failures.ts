/** Tests broken connections and a server restart. */
import assert from "node:assert/strict";
import type { MessageSuite } from "./context.ts";
import { becomes, collect, countsBecome, isConfirmed, LIMIT, next, numbered, take, valuesOf } from "./steps.ts";

export function failures(suite: MessageSuite): void {
  suite.test("a sender and a processor continue after cut connections and lost responses", async (name) => {
    using proxy = await suite.fullProxy();
    await using client = await suite.connect({}, proxy.port);
    const channel = suite.open(name, { attempts: 100 }, client);
    await using processor = collect(channel);
    await channel.send("before", LIMIT);
    await processor.handled(["before"]);
    for (const [round, fault] of [() => proxy.disconnect(), () => proxy.loseResponse()].entries()) {
      const values = numbered(50, `${round}-`);
      const sends = values.map((value) => isConfirmed(channel.send(value, LIMIT)));
      fault();
      const confirmed = await Promise.all(sends);
      await channel.send(`after ${round}`, LIMIT);
      await processor.handled([...values.filter((_, index) => confirmed[index]), `after ${round}`]);
    }
    assert.equal(proxy.lostResponses, 1);
    await countsBecome(channel, 0);
  });

  suite.test("a send during a partition honours its timeout and is not confirmed", async (name) => {
    using proxy = await suite.fullProxy();
    await using client = await suite.connect({}, proxy.port);
    const channel = suite.open(name, {}, client);
    await channel.send("before", LIMIT);
    proxy.freeze();
    const send = channel.send("during", { timeoutMs: 200 }).finally(() => proxy.heal());
    await assert.rejects(send, { code: /^(TIMEOUT|OUTCOME_UNKNOWN)$/ });
    await channel.send("after", LIMIT);
    await using processor = collect(channel);
    await processor.handled(["before", "after"]);
  });
}

export function restart(suite: MessageSuite): void {
  suite.test("messages and dead letters survive a server restart, and a running processor resumes", async (name) => {
    const stored = suite.open(name);
    await stored.send("dead", LIMIT);
    await using consumer = stored.consumer();
    await (await next(consumer)).reject("unwanted");
    await consumer.close();
    await countsBecome(stored, 0, 1);
    const live = suite.open(`${name}-live`);
    await using processor = collect(live);
    await live.send("before", LIMIT);
    await processor.handled(["before"]);
    await stored.sendAll(numbered(50), LIMIT);

    await suite.server.restart();

    await becomes("a send is confirmed", () => isConfirmed(live.send("after", LIMIT)), true);
    await processor.handled(["after"]);
    assert.deepEqual(valuesOf(await take(stored, 50)).sort(), numbered(50));
    assert.deepEqual(valuesOf(await Array.fromAsync(stored.deadLetters.list(LIMIT))), ["dead"]);
  });
}
