import assert from "node:assert/strict";
import { test } from "node:test";
import { checkWorkflow } from "./check-workflow.ts";

test("a worker is killed before each receive, reply and refusal, and the caller gets the same answers", async () => {
  const cart = async (total, task) => {
    for (;;) {
      const request = await task.race([task.receiveRequest("add"), task.sleep("idle", 86_400_000)]);
      if (request === undefined) return total;
      if (request.value < 0) await request.refuse("negative");
      else return await request.reply(total + request.value).then(() => task.continueWith(total + request.value));
    }
  };
  const { outcome, crashes, notes } = await checkWorkflow((q) => q.tasks.define("cart", cart), {
    input: 1,
    drive: async (handle) => {
      await assert.rejects(handle.request("add", -1), { cause: "negative" });
      assert.equal(await handle.request("add", 2), 3);
    },
  });
  assert.deepEqual([outcome, notes], [{ state: "done", result: 3 }, []]);
  for (const call of ["receiveRequest", "request.refuse", "request.reply"]) {
    assert.ok(crashes.includes(`before ${call} "add" of cart(1)`), crashes.join("\n"));
  }
});

test("a reply that depends on a variable which a replay loses is reported", async () => {
  const quote = async (_, task) => {
    let price;
    await task.step("price", () => void (price = 5));
    await (await task.receiveRequest("quote")).reply({ price });
  };
  const checking = checkWorkflow((q) => q.tasks.define("quote", quote), {
    input: null,
    drive: (handle) => handle.request("quote"),
  });
  await assert.rejects(checking, { code: "WORKFLOW_DIFFERS", message: /request.reply "quote"/ });
});
