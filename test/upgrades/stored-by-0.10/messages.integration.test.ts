/** Release 0.10 stored a received message without applying its schema, and could send null. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { setUp } from "../../workflows/fixture.ts";
import { importRelease, skip } from "./release.ts";

test("a message that it has received keeps its value, and its null is no timeout", { skip }, async (t) => {
  captureWarnings(t);
  const { world, run, q } = setUp();
  const old = new (await importRelease()).Quorate(world.client().store, { defaults: "0.8" });
  const handler = async (_, task) => [
    await task.receive("m"),
    await task.receive("m"),
    await task.receive("go", { timeoutMs: 1e9 }),
  ];
  const options = { messages: { m: z.coerce.number() } };
  const oldType = old.tasks.define("t", handler, options);
  const [worker, task] = [oldType.start(), await run(oldType.submit(null))];
  await run(task.send("m", "1"));
  await world.advance(60_000);
  await run(worker.drain());
  await run(task.send("m", "2"));
  await run(task.send("go", null));
  const type = q.tasks.define("t", handler, options);
  type.start();
  assert.deepEqual(await run(type.handle(task.id).result()), ["1", 2, undefined]);
});
