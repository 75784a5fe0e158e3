/** `exportHistory` and `replayWorkflow`. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { snooze } from "../../../src/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { exportHistory, replayWorkflow, testCluster } from "../../../src/testkit/index.ts";

const cluster = await testCluster({ members: 1, clock: "manual" });
const q = await cluster.connect();
after(() => cluster[Symbol.asyncDispose]());
let types = 0;

async function begin(handler, options = {}, submission = {}) {
  const type = q.tasks.define(`type${types++}`, handler, options);
  type.start().on("failed", () => undefined);
  const handle = await cluster.play(type.submit("secret input", submission));
  await cluster.advance(2_000);
  return handle;
}
const exported = async (handle) => JSON.parse(JSON.stringify(await cluster.play(exportHistory(handle))));
const replay = (history, handler, options = {}, timeoutMs = 500) =>
  replayWorkflow((q) => q.tasks.define(history.type, (input, task) => handler(input, task, q), options), history, {
    timeoutMs,
  });
const brief = ({ verdict, skipped, wouldRun, unchecked }) => [
  verdict,
  ...[skipped, wouldRun, unchecked].map((steps) => steps.map(({ name }) => name).join("")),
];

let executions = 0;
/** Each letter is a step, and `w` is a receive. */
const steps = (names) => async (_, task) => {
  for (const name of names) await (name === "w" ? task.receive(name) : task.step(name, () => `secret ${executions++}`));
};
const history = await exported(await begin(steps("abcw")));

for (const [change, names, ...expected] of [
  ["unchanged code", "abcw", "same", "", "", ""],
  ["a step after the history", "abcwx", "same", "", "", ""],
  ["reordered steps", "bacw", "same", "", "", ""],
  ["a removed step", "acw", "changed", "b", "", ""],
  ["an early return", "a", "changed", "bcw", "", ""],
  ["an added step", "axbcw", "changed", "", "x", "bcw"],
  ["a renamed step", "axcw", "changed", "", "x", "bcw"],
  ["a removed and an added step", "bxcw", "changed", "a", "x", "cw"],
] as const) {
  test(`${change}: ${expected[0]}, and no step runs`, async () => {
    const before = executions;
    assert.deepEqual(brief(await replay(history, steps(names))), expected);
    assert.equal(executions, before);
  });
}

test("a patch, a slow branch and the context's writes are no difference", async () => {
  const handler = async (input, task) => {
    task.log(task.info());
    await Promise.all([task.checkpoint(1), task.progress(1), task.guard.put("key", "value")]);
    if (task.patched("x")) await steps("x")(input, task);
    await Promise.all([task.receive("w"), sleep(10).then(() => steps("abc")(input, task))]);
  };
  assert.deepEqual(brief(await replay(history, handler, {}, 60_000)), ["same", "", "", ""]);
});

for (const [what, act, verdict, reason] of [
  ["throws", () => JSON.parse("{"), "failed", /JSON/],
  ["hangs", () => new Promise(() => undefined), "inconclusive", /for 500 ms/],
  ["snoozes", () => snooze(5), "inconclusive", /./],
  ["writes", (q) => q.kv.put("a", "b"), "inconclusive", /cannot write/],
  ["locks", (q) => q.lock("a").acquire(), "inconclusive", /take a lock/],
  ["submits", (q) => q.tasks.type("other").submit(1), "inconclusive", /inside a step/],
] as const) {
  test(`a handler that ${what} leaves the rest unchecked`, async () => {
    const report = await replay(history, (input, task, q) => steps("a")(input, task).then(() => act(q)));
    assert.deepEqual(brief(report), [verdict, "", "", "bcw"]);
    assert.match(report.reason ?? "", reason);
  });
}

test("work outside steps runs neither without a stored step nor after the last, and nothing is cleaned up", async () => {
  for (const [names, verdict, attempts] of [
    ["", "empty", 2],
    ["ab", "same", 2],
    ["ab", "same", 1],
  ] as const) {
    let works = 0;
    const handler = async (input, task) => {
      task.log("a log is stored among the steps");
      task.signal.addEventListener("abort", () => works++);
      await steps(names)(input, task).finally(() => works++);
      throw new Error("the mail server is down");
    };
    const stored = await exported(await begin(handler, { attempts, retry: () => 1e9 }));
    works = 0;
    assert.equal((await replay(stored, handler)).verdict, verdict);
    await sleep(5);
    assert.equal(works, 0);
  }
});

test("an encrypted history has no plain text, and gives the handler its input, state and dependencies", async () => {
  const codec = encrypted({ keys: [{ id: "k", secret: "ab".repeat(32) }] });
  const dependency = await begin(() => "secret result", { codec });
  let seen: unknown[] = [];
  const handler = async (input, task) => {
    seen = [input, task.state, task.attempt, (await task.dependencies())[0].result];
    await task.checkpoint("secret state");
    await task
      .step("fails", () => Promise.reject(new Error("secret error")), { attempts: 1 })
      .catch(({ message }) => seen.push(message));
    await steps("aw")(input, task);
  };
  const { type, id } = await begin(handler, { codec }, { after: [dependency] });
  const stored = await exported((await cluster.connect()).tasks.type(type).handle(id));
  assert.doesNotMatch(JSON.stringify([stored, await exported(q.tasks.type(type).handle(id))]), /secret/);
  assert.equal((await replay(stored, handler, { codec })).verdict, "same");
  assert.deepEqual(seen, ["secret input", "secret state", 1, "secret result", "secret error"]);
  assert.deepEqual(brief(await replay(stored, handler)), ["failed", "", "", "failsaw"]);
  await assert.rejects(exported(dependency), { code: "TASK_FINISHED" });
});

test("an export is of one revision, although the task finishes between its reads", async (t) => {
  const handle = await begin(steps("aw"));
  const { store, tasks } = await cluster.connect();
  const [range, before] = [store.range.bind(store), await exported(handle)];
  t.mock.method(store, "range").mock.mockImplementationOnce(async (...args) => {
    const response = await range(...args);
    await handle.send("w");
    await handle.result();
    return response;
  }, 1);
  assert.deepEqual(
    { ...(await exported(tasks.type(handle.type).handle(handle.id))), revision: 0 },
    { ...before, revision: 0 },
  );
  await assert.rejects(exported(handle), { code: "TASK_FINISHED" });
});

test("a result in chunks is replayed whole, and the steps that a rewind has discarded may change", async () => {
  const text = "€".repeat(450_000);
  const withLarge = (names) => async (input, task) => {
    if ((await task.step("large", () => text)) === text) await steps(names)(input, task);
  };
  const handle = await begin(withLarge("abw"));
  assert.deepEqual(brief(await replay(await exported(handle), withLarge("axw"))), ["changed", "", "x", "bw"]);
  await cluster.play(q.tasks.type(handle.type).pause());
  await cluster.play(handle.rewind({ from: "b", messages: "keep" }));
  assert.deepEqual(brief(await replay(await exported(handle), withLarge("axw"))), ["same", "", "", ""]);
});

test("damaged histories, later versions and definitions on another client are refused", async () => {
  for (const field of Object.keys(history)) {
    for (const value of [undefined, null, []]) {
      await assert.rejects(replay({ ...history, [field]: value }, steps("")), { code: "INVALID_ARGUMENT" }, field);
    }
  }
  const cut = Object.fromEntries(
    Object.entries<string>(history.steps).map(([path, value]) => [path, value.replace(/"$/, "")]),
  );
  await assert.rejects(replay({ ...history, steps: cut }, steps("")), /steps is damaged/);
  await assert.rejects(replay({ ...history, version: 2 }, steps("")), /upgrade Quorate/);
  await assert.rejects(replay({ ...history, steps: { "s/a": "{" } }, steps("")), /steps is damaged/);
  await assert.rejects(
    replayWorkflow(() => q.tasks.define(history.type, steps("")), history),
    /client that it is given/,
  );
});
