/**
 * Tests what happens to unacknowledged messages when a consumer or client closes, or its process exits or is killed.
 */
import assert from "node:assert/strict";
import { ChildClient } from "../conformance/child-client.ts";
import type { MessageSuite } from "./context.ts";
import { collect, countsBecome, LIMIT, next, numbered, take, valuesOf } from "./steps.ts";

const RECEIVER = new URL("./programs/receiver.ts", import.meta.url);

export function lifecycle(suite: MessageSuite): void {
  suite.test(
    "close() ends a waiting receive() with no messages, and a message received earlier can still be acknowledged",
    async (name) => {
      const channel = suite.open(name);
      await channel.send("held", LIMIT);
      await using consumer = channel.consumer();
      const message = await next(consumer);
      const waiting = consumer.receive(LIMIT);
      await consumer.close();
      assert.deepEqual(await waiting, []);
      await message.ack();
      await channel.send("next", LIMIT);
      assert.deepEqual(valuesOf(await take(channel, 1)), ["next"]);
      await countsBecome(channel, 0);
    },
  );

  suite.test("disposing of a consumer or closing its client releases unsettled messages", async (name) => {
    await using client = await suite.connect();
    const channel = suite.open(name, {}, client);
    await channel.send("held", LIMIT);
    const consumer = channel.consumer();
    const first = await next(consumer);
    await consumer[Symbol.asyncDispose]();
    const second = await next(channel.consumer());
    await client.close();
    assert.deepEqual([first.held, second.held, second.signal.aborted], [false, false, true]);
    await assert.rejects(channel.send("late"), { code: "CLOSED" });
    assert.deepEqual(valuesOf(await take(suite.open(name), 1)), ["held"]);
  });

  for (const [action, title] of [
    ["close", "closes its client and exits by itself"],
    ["stay", "is killed"],
  ] as const) {
    suite.test(
      `an unacknowledged message that precedes acknowledged ones is redelivered when its consumer's process ${title}`,
      async (name) => {
        const channel = suite.open(name, { attempts: 100 });
        const address = suite.address(action === "stay" ? suite.fixture.shortSession : {});
        await using child = new ChildClient<string>(RECEIVER, suite.fixture.module, address, [
          suite.kind,
          name,
          action,
        ]);
        assert.equal(await child.next(), "waiting");
        await channel.sendAll(numbered(3), LIMIT);
        const unsettled = await child.next();
        if (action === "stay") child.signal("SIGKILL");
        else await child.succeeded();
        await using processor = collect(channel);
        await processor.handled([unsettled]);
        await countsBecome(channel, 0);
      },
    );
  }
}
