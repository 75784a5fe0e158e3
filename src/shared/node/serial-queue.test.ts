import assert from "node:assert/strict";
import { test } from "node:test";
import { SerialQueue } from "./serial-queue.ts";

test("runs jobs one at a time, and continues after a job fails", async () => {
  const line = new SerialQueue();
  const log: string[] = [];
  const piece = (name: string, error: Error | null = null) =>
    line.run(async () => {
      log.push(`${name} begins`);
      await new Promise(setImmediate);
      log.push(`${name} ends`);
      if (error !== null) throw error;
      return name;
    });
  const all = Promise.allSettled([piece("a"), piece("b", new Error("b fails")), piece("c")]);
  assert.notEqual(line.count, 0);
  assert.deepEqual(
    (await all).map(({ status }) => status),
    ["fulfilled", "rejected", "fulfilled"],
  );
  assert.deepEqual(log, ["a begins", "a ends", "b begins", "b ends", "c begins", "c ends"]);
  assert.equal(line.count, 0);
});
