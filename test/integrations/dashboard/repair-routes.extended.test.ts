import assert from "node:assert/strict";
import { test } from "node:test";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { defineOrders } from "../../cli/repair/orders.ts";
import { OLD, oldCodec } from "../../data/encryption/sample-keys.ts";
import { ETCDCTL, missing, output } from "../../support/programs.ts";
import { caller, FAILED, startDashboard, WAITING } from "./fixture.ts";

const TASK = { type: "order", id: "1" };
const QUOTE = { ...TASK, kind: "step", name: "quote", occurrence: 1 };
const REWIND = { ...QUOTE, messages: "discard", rewindId: "r" };
const READS = Object.entries({
  getStepResult: QUOTE,
  getTaskOutputs: TASK,
  getTaskStream: { ...TASK, name: "mail", through: 1 },
});

async function addOrder(q, options) {
  const { type, suspended } = defineOrders(q, "order", options);
  await type.submit({ lineCount: 200, quantity: 2 }, { id: "1" });
  await using _worker = type.start();
  await suspended(1);
}

test("results and outputs are decrypted only with the dashboard's own keys, and a rewind needs none", async (t) => {
  await using d = await startDashboard();
  await addOrder(d.q, { codec: oldCodec });
  for (const encryptionKeys of [undefined, [OLD]]) {
    const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { client: d.q, encryptionKeys });
    t.after(() => server.close());
    for (const [route, input] of READS) {
      const text = JSON.stringify(await caller(server.url)(route, input));
      assert.match(text, encryptionKeys ? /50000/ : /\[encrypted with the key/);
      assert.doesNotMatch(text, encryptionKeys ? /encrypted/ : /50000|quorate\.enc/);
    }
  }
  const rewind = { ...REWIND, ...(await d.call("previewRewind", REWIND)) };
  for (const outcome of ["rewound", "duplicate"]) assert.equal((await d.call("rewindTask", rewind)).outcome, outcome);
  await assert.rejects(d.call("getStepResult", QUOTE), { status: 404 });
});

test("a reader can inspect and preview, but change nothing", { skip: missing(ETCDCTL) }, async () => {
  await using d = await startDashboard();
  await addOrder(d.q);
  await d.q.close();
  for (const words of [
    "role add root",
    "user add root:root",
    "user grant-role root root",
    "role add readers",
    "role grant-permission readers read task/ --prefix",
    "user add ann:ann",
    "user grant-role ann readers",
    "user add bob:bob",
    "auth enable",
  ])
    await output("etcdctl", [
      `--endpoints=${d.endpoints[0]}`,
      "--dial-timeout=50s",
      "--command-timeout=50s",
      ...words.split(" "),
    ]);
  const [ann, bob] = [caller(d.url), caller(d.url)];
  for (const [name, call] of Object.entries({ ann, bob })) await call("login", { name, password: name });
  const queries = { previewRewind: REWIND, findTasks: { type: "order", step: "quote" } };
  for (const [route, input] of [...READS, ...Object.entries(queries)]) {
    await ann(route, input);
    await assert.rejects(bob(route, input), { status: 403 }, route);
  }
  const changeTasks = { type: "order", tasks: [{ id: "1", ...WAITING }], operation: "remove" };
  for (const [route, input] of Object.entries({
    rewindTask: { ...REWIND, ...(await ann("previewRewind", REWIND)) },
    wakeTask: { ...TASK, ...WAITING },
    changeTasks,
  }))
    await assert.rejects(ann(route, input), { status: 403 }, route);
  assert.equal((await ann("getTask", TASK)).stage, "suspended");
});

test("a bulk action skips the tasks that no longer match", async () => {
  await using d = await startDashboard();
  await addOrder(d.q);
  const change = (operation, filter) =>
    d
      .call("changeTasks", {
        type: "order",
        tasks: ["1", "gone"].map((id) => ({ id, ...WAITING })),
        operation,
        ...filter,
      })
      .then(({ changed }) => changed);
  for (const operation of ["wake", "cancel", "remove"])
    for (const filter of [{ stage: "ready" }, { key: "k" }, { step: "charge" }, { prefix: "2" }])
      assert.equal(await change(operation, filter), 0);
  await assert.rejects(change("remove", { stepState: "done" }), { status: 400 });
  assert.equal(await change("wake", { step: "quote" }), 1);
  assert.equal(await change("remove", { stage: "ready" }), 1);
});

test("the outputs of a failed task are paged, and it is retried by a filter", async () => {
  await using d = await startDashboard();
  const handler = async (_, task) => {
    for (let n = 1; n <= 30; n++) await Promise.all([task.publish(`ü/${n}`, n), task.append("ü/s", n)]);
    throw new Error("down");
  };
  const type = d.q.tasks.define("order", handler, { attempts: 1 });
  const worker = type.start();
  await assert.rejects((await type.submit(null, { id: "1" })).result(), /down/);
  await worker.drain();
  const { published, streams } = await d.call("getTaskOutputs", TASK);
  assert.partialDeepStrictEqual(streams, [{ name: "ü/s", dropped: 0, last: 30 }]);
  assert.equal((await d.call("getTaskOutputs", { ...TASK, after: published.next })).published.rows.length, 5);
  const entries = async (through) =>
    (await d.call("getTaskStream", { ...TASK, name: "ü/s", through })).map(({ value }) => value.text);
  assert.deepEqual([(await entries(30)).at(-1), await entries(2)], ["6", ["2", "1"]]);
  const retry = {
    type: "order",
    tasks: [{ id: "1", ...FAILED }],
    operation: "retry",
    finishedFrom: Date.now() - 3_600_000,
  };
  assert.equal((await d.call("changeTasks", retry)).changed, 1);
});
