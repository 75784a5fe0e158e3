/** Requests with replies over HTTP. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { eventually } from "../../support/eventually.ts";
import { idle, refused, serve, working } from "./api-fixture.ts";

async function cart(_, task) {
  for (let total = 0n; ;) {
    const request = await task.receiveRequest("add");
    if (request.value === "return") return;
    if (request.value === "throw") throw new Error("no stock");
    if (request.value < 0) await request.refuse("negative price");
    else {
      total += BigInt(request.value);
      await request.reply(total);
    }
  }
}

test("a request gets its reply or refusal, once per ID, or learns how the task ended", async (t) => {
  const { post } = await serve(t, working(cart, { codec: structured(), attempts: 1 }));
  const add = (task, id, value) => post(`${task}/requests/add`, { id, value, start: {} });
  refused(await post("a/requests/add", { id: "1" }), 404, /TASK_UNKNOWN/);
  for (const [id, reply] of [
    ["1", "5"],
    ["2", "10"],
    ["1", "5"],
  ])
    assert.deepEqual(await add("a", id, 5), { status: 200, reply });
  refused(await add("a", "3", -1), 422, /^REQUEST_REFUSED: negative price$/);
  refused(await post("a/requests/add", { value: 1 }), 400, /id is missing/);
  refused(await post("a/requests/quorate.callback", { id: "4" }), 400, /reserved/);
  refused(await add("a", "5", "return"), 409, /TASK_FINISHED/);
  refused(await add("b", "1", "throw"), 409, /TASK_FAILED.*no stock/);
});

test("a request that has timed out or was interrupted can be repeated on another server", async (t) => {
  const type = idle({ codec: structured(), maxLength: 1 });
  const [first, second] = [await serve(t, type, { maxWaits: 1 }), await serve(t, type)];
  const body = { id: "1", value: 5, start: {} };
  const pending = first.post("a/requests/add", body);
  await eventually("the start", () => type.handle("a").status(), { withinMs: 10_000 });
  refused(await first.post("a/requests/add", body), 429, /TOO_MANY_REQUESTS/);
  await first.api.close();
  refused(await pending, 503, /shutting down/);
  refused(await second.post("a/requests/add?waitMs=50", body), 504, /same id/);
  refused(await second.post("b/requests/add?waitMs=50", body), 504, /same id/);
  refused(await second.get("b"), 404, /TASK_UNKNOWN/);
  type.work(cart);
  assert.equal((await second.post("a/requests/add", body)).reply, "5");
  assert.equal((await second.post("a/requests/add", { id: "2", value: 1 })).reply, "6");
});
