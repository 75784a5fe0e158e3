/** Tests unusual names, size limits and invalid arguments. */
import assert from "node:assert/strict";
import type { MessageSuite } from "./context.ts";
import { countsBecome, INVALID, LIMIT, next, take, valuesOf } from "./steps.ts";

const NAMES = {
  "that a lossy encoding would merge": ["a.b", "a_b", "A.b", "a/b", "a%2Fb"],
  "that a broker reserves": ["..", "amq.gen", "__consumer_offsets", "#", "日本語🔒 \0\n"],
  "that resemble auxiliary ones": ["n", "n.dead", "n.n-workers.dead"],
  "that are long": ["x".repeat(249), `${"é".repeat(1_000)}1`, `${"é".repeat(1_000)}2`],
};

export function limits(suite: MessageSuite): void {
  for (const [title, names] of Object.entries(NAMES)) {
    suite.test(`names ${title} work and do not collide`, async () => {
      for (const name of names) await suite.open(name).send(name, LIMIT);
      for (const name of names) {
        const channel = suite.open(name);
        await countsBecome(channel, 1);
        await using consumer = channel.consumer();
        const message = await next(consumer);
        assert.equal(message.value, name);
        await message.reject("to use the dead-letter queue");
      }
    });
  }

  suite.test("invalid names and settings are rejected", async (name) => {
    for (const invalid of ["", "a/", "a//b", "\ud83d", 7 as never]) assert.throws(() => suite.open(invalid), INVALID);
    assert.throws(() => suite.open(name, { attempts: 0 }), INVALID);
    assert.throws(() => suite.open(name, { codec: {} as never }), INVALID);
    const channel = suite.open(name);
    assert.throws(() => channel.consumer({ prefetch: 0 }), INVALID);
    assert.throws(() => channel.process("handler" as never), INVALID);
    for (const options of [{ concurrency: 0 }, { retry: { baseMs: -1 } }, { concurency: 2 } as never]) {
      assert.throws(() => channel.process(async () => undefined, options), INVALID);
    }
  });

  suite.test("an invalid, oversized or aborted send stores nothing and leaves the client usable", async (name) => {
    const channel = suite.open(name);
    await assert.rejects(channel.send("x".repeat(17 * 2 ** 20), LIMIT), { ...INVALID, message: /bytes/ });
    await assert.rejects(channel.send(42 as never), INVALID);
    await assert.rejects(channel.sendAll("abc" as never), INVALID);
    await assert.rejects(channel.sendAll([undefined as never]), INVALID);
    await assert.rejects(channel.send("x", { headers: "trace" as never }), INVALID);
    await assert.rejects(channel.send("x", { delayMs: Number.NaN }), INVALID);
    await assert.rejects(channel.send("x", { signal: AbortSignal.abort() }), { code: "ABORTED" });
    await channel.send("only", LIMIT);
    assert.deepEqual(valuesOf(await take(channel, 1)), ["only"]);
    await countsBecome(channel, 0);
  });
}
