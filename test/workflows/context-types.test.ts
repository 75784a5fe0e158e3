/** The mocks and the type guard agree with what a real worker and client produce. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, isRequestError, QuorateError } from "../../src/core.ts";
import { mockStep, mockTask, testCluster } from "../../src/testkit/index.ts";

function membersOf(context) {
  const names = [context, Object.getPrototypeOf(context)].flatMap((object) => Object.getOwnPropertyNames(object));
  return Object.fromEntries(names.filter((name) => !(name in {})).map((name) => [name, typeof context[name]]));
}

test("the mocks have the members of the real contexts", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const type = q.tasks.define("members", async (_, task) => [membersOf(task), await task.step("a", membersOf)]);
  type.start();
  assert.deepEqual(await (await type.submit(null)).result(), [membersOf(mockTask()), membersOf(mockStep())]);
});

test("isRequestError accepts a refusal and a request's unknown outcome, also in a replay", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const cart = q.tasks.define("cart", async (_, task) => {
    await (await task.receiveRequest("add")).refuse("sold out");
    await task.receive("close");
  });
  cart.start();
  const handle = await cart.submit(null);
  const seen = [];
  const note = (error) =>
    seen.push(isRequestError(error) && (error.code === "REQUEST_REFUSED" ? error.reason : error.requestId));
  const caller = q.tasks.define(
    "caller",
    async (_, task) => {
      await task.step("refused", () => handle.request("add")).catch(note);
      await task.step("unanswered", () => handle.request("add", 1, { id: "r2", timeoutMs: 5_000 })).catch(note);
      await task.step("missing", () => cart.handle("none").request("add")).catch(note);
      await task.sleep("replay", 60_000);
    },
    { steps: { attempts: 1 } },
  );
  caller.start();
  await caller.submit(null);
  await cluster.advance(120_000);
  assert.deepEqual(seen, ["sold out", "r2", false, "sold out", "r2", false]);
  for (const other of [
    null,
    { code: "REQUEST_REFUSED" },
    new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, "put"),
  ]) {
    assert.equal(isRequestError(other), false);
  }
});
