/** The first children of a parent have a step's limit for their errors. */
import assert from "node:assert/strict";
import { test } from "node:test";
import pino from "pino";
import { setUpHandler } from "./handler-fixture.ts";

const logger = pino({}, { write: () => undefined });

function setUp() {
  const fixture = setUpHandler();
  const check = (rows) => {
    if (rows > 0)
      throw new AggregateError(Array.from({ length: rows }, (_, at) => new Error(`row ${at} has no price`)));
  };
  const child = fixture.q.tasks.define("check", check, { attempts: 1 });
  child.start({ concurrency: 64 }).on("failed", () => undefined);
  const countErrors = (task) =>
    task.call("large", child, 300).catch(({ cause }) => (logger.error({ err: cause }), cause.errors.length));
  return { ...fixture, child, countErrors };
}

/** Steps do not count as calls, and those of an earlier run do. */
function resultAfter(calls) {
  const { resultOf, child, countErrors } = setUp();
  return resultOf(async (_, task) => {
    await task.step("load", () => null);
    await Promise.all(Array.from({ length: calls }, () => task.call("valid", child, 0)));
    await task.sleep("replay", 1_000);
    return await countErrors(task);
  });
}

test("the error of the 64th child can be logged whole, and that of the 65th is not read in part", async () => {
  assert.equal(await resultAfter(63), 300);
  await assert.rejects(resultAfter(64), /error\.cause\.errors/);
});

test("a child keeps that limit when its parent retries it", async () => {
  const { define, run, child } = setUp();
  const counts = [];
  const type = define(
    (_, task) =>
      task.call("check", child, 300).catch((error) => {
        counts.push(error.cause.errors.length);
        throw error;
      }),
    { attempts: 1 },
  );
  type.start().on("failed", () => undefined);
  const task = await run(type.submit(null));
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  await run(task.retry());
  await assert.rejects(run(task.result()), { code: "TASK_FAILED" });
  assert.deepEqual(counts, [300, 300]);
});
