import assert from "node:assert/strict";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { defineAccounts } from "./accounts.ts";
import { connectTo } from "./connect.ts";

test("the contexts of an isolated handler and of its step are call IDs that outlast its process", async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
  t.after(() => cluster.stop());
  const url = cluster.member(0).endpoint;
  await using q = await connectTo({ url });
  const module = new URL("./isolated-handler.ts", import.meta.url);
  const [asTask, asStep] = [isolated(module), isolated(module, { kind: "step" })];
  let runs = 0;
  const handler = async (_, task) => {
    await asTask({ url, id: "task", dies: false }, task);
    await task.step("pay", (step) => asStep({ url, id: "step", dies: ++runs === 1 }, step));
    return runs;
  };
  const pay = q.tasks.define("pay", handler, { attempts: 2, retry: () => 0 });
  pay.start({ concurrency: 1 });
  assert.equal(await (await pay.submit(null)).result(), 2);
  assert.deepEqual((await defineAccounts(q).read("a")).debits, ["task", "step"]);
  // The child has found the task in its own store, so the IDs stay for as long as that.
  const ids = await Array.fromAsync(q.kv.range({ prefix: "entity/account//task-call/" }), ({ lease }) => lease ?? 0n);
  assert.deepEqual(ids, [0n, 0n]);
});
