/** Tests retries, delays and dead letters. */

import assert from "node:assert/strict";
import { NonRetryableError, snooze } from "../../../src/brokers/public.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { idOf } from "./channel.ts";
import type { MessageSuite } from "./context.ts";
import { becomes, collect, countsBecome, HOUR_MS, INVALID, LIMIT, next, take, valuesOf } from "./steps.ts";

export function retries(suite: MessageSuite): void {
  suite.test("a message whose handler keeps failing is dead-lettered, and can be replayed", async (name) => {
    const channel = suite.open(name, { attempts: 3 });
    const headers = { trace: "t" };
    const id = idOf(await channel.send("order", { ...LIMIT, headers }));
    const seen: unknown[] = [];
    await using processor = channel.process(
      async (message) => {
        seen.push([idOf(message), message.attempt, { ...message.headers }]);
        throw new Error("card declined");
      },
      { retry: { baseMs: 20 } },
    );
    const events: unknown[] = [];
    processor.on("failed", (event) => events.push([event.id, event.attempt, event.willRetry]));
    await countsBecome(channel, 0, 1);
    await processor.drain(LIMIT);
    assert.deepEqual(
      events.toSorted((a, b) => a[1] - b[1]),
      [1, 2, 3].map((attempt) => [id, attempt, attempt < 3]),
    );
    assert.deepEqual(
      seen,
      [1, 2, 3].map((attempt) => [id, attempt, headers]),
    );

    const [letter] = await Array.fromAsync(channel.deadLetters.list(LIMIT));
    assert.ok(letter);
    assert.deepEqual([idOf(letter), letter.value, letter.attempts], [id, "order", 3]);
    assert.match(letter.reason, /card declined/);
    assert.ok(Math.abs(letter.at - Date.now()) < HOUR_MS);
    assert.equal(await channel.deadLetters.replay(id), true);
    assert.equal(await channel.deadLetters.replay(id), false);
    const [replayed] = await take(channel, 1);
    assert.deepEqual([replayed?.value, replayed?.attempt, { ...replayed?.headers }], ["order", 1, headers]);
    await countsBecome(channel, 0);
  });

  suite.test("a handler can snooze, choose its backoff, and give up with NonRetryableError", async (name) => {
    const channel = suite.open(name, { attempts: 3 });
    await channel.send("order", LIMIT);
    const [attempts, backoffs] = [[], []];
    await using processor = channel.process(
      async ({ attempt }) => {
        if (attempts.push(attempt) <= 3) snooze(20);
        throw attempt === 1 ? new Error("busy") : new NonRetryableError("declined");
      },
      { retry: (attempt, error) => backoffs.push([attempt, error.message]) },
    );
    const events: boolean[] = [];
    processor.on("failed", ({ willRetry }) => events.push(willRetry));
    await countsBecome(channel, 0, 1);
    await processor.drain(LIMIT);
    assert.deepEqual(
      [attempts, backoffs, events.toSorted((a, b) => Number(a) - Number(b))],
      [[1, 1, 1, 1, 2], [[1, "busy"]], [false, true]],
    );
  });

  suite.test("a drain that times out lets the handler finish, and acknowledges its message", async (name) => {
    const channel = suite.open(name, { attempts: 1 });
    await channel.send("order", LIMIT);
    const finish = Promise.withResolvers<void>();
    let signal: AbortSignal | undefined;
    const processor = channel.process((message) => ((signal = message.signal), finish.promise));
    await becomes("the handler runs", () => signal !== undefined, true);
    await assert.rejects(processor.drain({ timeoutMs: 50 }), { code: "TIMEOUT" });
    assert.equal(signal?.aborted, false);
    finish.resolve();
    await processor.ended;
    await countsBecome(channel, 0);
  });

  suite.test("a handler that closes its client and returns has its message acknowledged", async (name) => {
    await using client = await suite.connect();
    const channel = suite.open(name, {}, client);
    await channel.send("order", LIMIT);
    const closed = Promise.withResolvers<void>();
    channel.process(async () => closed.resolve(client.close())).ended.catch(() => undefined);
    await closed.promise;
    await countsBecome(suite.open(name), 0);
  });

  suite.test("a last attempt that outlasts the closing of its client leaves a dead letter", async (name) => {
    await using client = await suite.connect();
    const channel = suite.open(name, { attempts: 1 }, client);
    await channel.send("order", LIMIT);
    const started = Promise.withResolvers<void>();
    channel.process(() => (started.resolve(), new Promise(() => undefined))).ended.catch(() => undefined);
    await started.promise;
    await client.close();
    await countsBecome(suite.open(name, { attempts: 1 }), 0, 1);
  });

  suite.test(
    "replayAll() replays each dead letter once although it fails again, and purge() deletes them",
    async (name) => {
      const channel = suite.open(name);
      await channel.sendAll(["a", "b", "c", "d", "e"], LIMIT);
      let deliveries = 0;
      await using processor = channel.process((message) => (deliveries++, message.reject("no")));
      await countsBecome(channel, 0, 5);
      await assert.rejects(channel.deadLetters.purge({ reason: "no" } as object), INVALID);
      assert.equal(await channel.deadLetters.replayAll(LIMIT), 5);
      await becomes("each message is delivered twice", () => deliveries, 10);
      await countsBecome(channel, 0, 5);
      await processor.drain(LIMIT);
      assert.equal(await channel.deadLetters.replayAll({ ...LIMIT, limit: 1 }), 1);
      assert.equal(await channel.deadLetters.purge({ ...LIMIT, limit: 1 }), 1);
      assert.equal(await channel.deadLetters.purge(LIMIT), 3);
      assert.equal((await take(channel, 1))[0]?.attempt, 1);
      await countsBecome(channel, 0, 0);
    },
  );

  suite.test(
    "a message that is waiting out a long retry backoff blocks neither other messages nor drain(), and stays pending",
    async (name) => {
      const channel = suite.open(name);
      await channel.send("fails", LIMIT);
      const seen: string[] = [];
      await using processor = channel.process(
        async ({ value }) => {
          seen.push(value);
          if (value === "fails") throw new Error("not yet");
        },
        { retry: { baseMs: 10, factor: HOUR_MS, maxMs: HOUR_MS } },
      );
      await becomes("two attempts", () => seen, ["fails", "fails"]);
      await channel.send("works", LIMIT);
      await becomes("the next message", () => seen, ["fails", "fails", "works"]);
      await processor.drain(LIMIT);
      await becomes("the message is kept", async () => (await channel.counts()).pending > 0, true);
    },
  );

  suite.test(
    "a message whose handler always calls retry() is dead-lettered after the default of five attempts",
    async (name) => {
      const channel = suite.open(name);
      await channel.send("order", LIMIT);
      const attempts: number[] = [];
      await using _processor = channel.process(async (message) => {
        attempts.push(message.attempt);
        await message.retry();
      });
      await countsBecome(channel, 0, 1);
      assert.deepEqual(attempts, [1, 2, 3, 4, 5]);
    },
  );

  suite.test(
    "list() does not remove dead letters, and drop() and replay() affect only the selected dead letter",
    async (name) => {
      const channel = suite.open(name);
      const list = async (): Promise<string[]> =>
        (await Array.fromAsync(channel.deadLetters.list(LIMIT), ({ value, reason }) => `${value}: ${reason}`)).sort();
      assert.deepEqual(await list(), []);
      const [, b = "", c = ""] = (await channel.sendAll(["a", "b", "c"], LIMIT)).map(idOf);
      await using consumer = channel.consumer();
      for (let count = 0; count < 3; count++) await (await next(consumer)).reject("ungültig");
      await countsBecome(channel, 0, 3);
      for await (const _letter of channel.deadLetters.list(LIMIT)) break;
      assert.deepEqual(await list(), ["a: ungültig", "b: ungültig", "c: ungültig"]);
      assert.equal(await channel.deadLetters.drop(b), true);
      assert.equal(await channel.deadLetters.drop(b), false);
      for await (const letter of channel.deadLetters.list(LIMIT)) {
        if (idOf(letter) === c) assert.equal(await channel.deadLetters.replay(c), true);
      }
      assert.deepEqual(await list(), ["a: ungültig"]);
      await (await next(consumer)).reject("again");
      await becomes("the dead letters", list, ["a: ungültig", "c: again"]);
    },
  );

  suite.test("an undecodable message becomes a dead letter that keeps its body", async (name) => {
    await suite.open(name).sendAll(["{not json", '"valid"'], LIMIT);
    const channel = suite.open(name, { codec: json<string>() });
    await using processor = collect(channel);
    await processor.handled(["valid"]);
    await countsBecome(channel, 0, 1);
    const [letter] = await Array.fromAsync(channel.deadLetters.list(LIMIT));
    assert.equal(letter?.value, null);
    assert.match(letter.reason, /JSON/);
    assert.deepEqual(valuesOf(await Array.fromAsync(suite.open(name).deadLetters.list(LIMIT))), ["{not json"]);
  });

  suite.test(
    "a message with a short delay overtakes one with a long delay and is never early, or delays are rejected as unsupported",
    async (name) => {
      const channel = suite.open(name);
      if (!channel.capabilities.delays) return await assert.rejects(channel.send("x", { delayMs: 1 }), INVALID);
      await channel.send("long", { ...LIMIT, delayMs: HOUR_MS });
      const due = Date.now() + 700;
      await channel.send("short", { ...LIMIT, delayMs: 700 });
      assert.deepEqual(valuesOf(await take(channel, 1)), ["short"]);
      // Only a lower bound is checked, because it holds on a machine of any speed.
      assert.ok(Date.now() >= due);
      await countsBecome(channel, 1);
    },
  );
}
