import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { checkWorkflow } from "../index.ts";

const DAY = 86_400_000;
const cancels = { drive: (handle, sleep) => sleep(DAY).then(() => handle.cancel()) };
const check = (handler, { type, ...options } = {}) =>
  checkWorkflow(
    (q, record) => {
      const child = q.tasks.define("child", (n, task) => task.sleep("work", 5_000).then(() => n));
      const process = { q, record, child, cache: new Map() };
      return q.tasks.define("job", (_, task) => handler(task, process), type);
    },
    { input: 1, ...options },
  );
const finds = (name, message, handler, options = {}) =>
  void test(`finds ${name}`, () => assert.rejects(check(handler, options), { code: "WORKFLOW_DIFFERS", message }));
const passes = (name, handler, options = {}, state = "done", expectedNotes = []) =>
  void test(`passes ${name}`, async () => {
    const { outcome, notes } = await check(handler, options);
    assert.deepEqual([outcome.state, notes], [state, expectedNotes]);
  });

for (const [name, use] of Object.entries({
  "a step's result": (task, total) => task.step("b", () => ({ total, id: randomUUID() })),
  "a publish": (task, total) => task.publish("total", total),
  "a step's own publish": (task, total) => task.step("b", ({ publish }) => publish("total", total)),
  "a step's own append": (task, total) => task.step("b", ({ append }) => append("totals", total)),
  "a step's own effect": (task, total) => task.step("b", ({ effect }) => effect("total", `${total}`)),
  "an effect": (task, total) => task.effect("total", `${total}`),
})) {
  finds(`a variable that feeds ${name}`, /value .*100.* instead of .*90/, async (task) => {
    let total = 100;
    await task.step("a", () => void (total -= 10));
    await use(task, total);
  });
}
finds("a random variable across a sleep", /"ship" had the value undefined/, async (task, { record }) => {
  let id;
  await task.step("a", () => void (id = randomUUID()));
  await task.sleep("wait", DAY);
  await task.step("b", () => record("ship", id));
});
finds("a flag across a child", /did not reach step "b"/, async (task, { child }) => {
  let isPaid = false;
  await task.step("a", () => void (isPaid = true));
  await task.call("child", child, 1);
  if (isPaid) await task.step("b", () => 1);
});
for (const [message, cleanUp] of [
  [/"destroy" had the value undefined/, (record, id) => record("destroy", id)],
  [/"destroy" was missing/, (record, id) => id && record("destroy")],
  [
    /also had the side effect "alert"/,
    (record, id) => {
      if (!id) record("alert");
    },
  ],
]) {
  finds(
    `a variable that feeds a cleanup: ${message.source}`,
    message,
    async (task, { record }) => {
      let id;
      task.onCancel("undo", () => cleanUp(record, id));
      await task.step("create", () => void (id = "server"));
      await task.receive("never");
    },
    cancels,
  );
}

const throughCache =
  (use) =>
  async (task, { cache }) => {
    await task.step("a", () => void cache.set("price", 5));
    await use(task, cache.get("price"));
  };
finds(
  "a cache that feeds a step",
  /crash before step "b".*NaN instead of 10/,
  throughCache((task, price) => task.step("b", () => price * 2)),
);
finds(
  "a cache that feeds a publish",
  /1 instead of 5/,
  throughCache((task, price) => task.publish("price", price ?? 1)),
);
finds(
  "a cache with a default",
  /1 instead of 5/,
  throughCache((task, price) => task.step("b", () => price ?? 1)),
);
finds("a cache that skips a step", /without reaching the stored step "load"/, async (task, { cache }) => {
  if (!cache.has("rate")) cache.set("rate", await task.step("load", () => 2));
  await task.sleep("wait", DAY);
  return cache.get("rate");
});

for (const [name, message, use] of [
  [
    "a branch",
    /did not reach step "expire"/,
    (task, start) => Date.now() - start >= DAY && task.step("expire", () => 1),
  ],
  ["a duration", /result of step "bill"/, (task, start) => task.step("bill", () => Number(new Date()) - start)],
  ["a timestamp", /publish "since"/, (task, start) => task.publish("since", new Date(start).toISOString())],
  ["a deadline", /sleep "rest"/, (task, start) => task.sleep("rest", start + 3 * DAY - Date.now())],
]) {
  finds(`the time across a sleep in ${String(name)}`, message, async (task) => {
    const start = Date.now();
    await task.sleep("wait", DAY);
    await use(task, start);
  });
}

passes("times from steps", async (task) => {
  const start = await task.step("start", () => Date.now());
  await task.sleep("until", start + DAY - Date.now());
  assert.ok((await task.step("elapsed", () => Date.now() - start)) >= DAY);
  await task.step("stamp", (step) => step.publish("at", new Date().toISOString()));
});
let counter = 0;
passes("steps that return coins, counters, IDs and revisions", async (task, { q, child }) => {
  await task.step("a", () => [Math.random() < 0.5 ? null : 1, counter++ % 2]);
  const { id } = await task.spawn("child", child, 1);
  await task.step("b", async ({ key }) => [
    key,
    id,
    task.attempt,
    `${task.fence}`,
    Date.now(),
    await q.kv.put("k", "v"),
  ]);
});
passes(
  "a read-through cache and a lazy connection, unless it is strict",
  async (task, { cache, record }) => {
    let connection;
    const read = () => {
      connection ??= [record("connect")];
      if (cache.has("rate")) return { rate: cache.get("rate"), cached: true };
      record("fetch");
      return { rate: cache.set("rate", 2).get("rate"), cached: false };
    };
    return (await task.step("a", read)).rate + (await task.step("b", read)).rate;
  },
  { strict: false },
);
passes(
  "a cleanup that uses a step's result",
  async (task, { record }) => {
    const ids = [];
    task.onCancel("undo", async (step) => {
      await step.publish("destroyed", ids);
      record("destroy", ids);
    });
    ids.push(await task.step("create", () => randomUUID()));
    await task.receive("never");
  },
  cancels,
  "cancelled",
);
const SHARED_LOCK =
  'the semaphore "account" is held around the steps "a" and "b", but a crash or a drain between them lets another holder in';
passes(
  "a permit around steps, and a compensation",
  async (task, { q, record }) => {
    await using _permit = await q.semaphore("account", { permits: 1 }).acquire();
    try {
      await task.step("a", () => 1);
      await task.step("b", () => Promise.reject(new Error("declined")));
    } catch {
      await task.step("undo", ({ key }) => record("refund", key));
    }
  },
  { strict: false },
  "done",
  [SHARED_LOCK],
);
passes("a delayed child in a race", (task, { child }) =>
  task.race({ child: task.call("child", child, 1, { delayMs: 5_000 }), late: task.sleep("late", 30_000) }),
);
const NOT_COMPARED = [
  "the run without replays was not compared: it met a time limit, did not end, or ran its steps in another order",
];
const sleeps = (task) => task.sleep("wait", 2 * DAY).then(() => task.step("a", () => 1));
passes("a deadline in a sleep", sleeps, { type: { deadlineMs: DAY } }, "failed", NOT_COMPARED);
passes("a short runMs", sleeps, { type: { runMs: 200 } }, "done", NOT_COMPARED);
passes(
  "a client that waits for the suspension",
  (task) => task.receive("go"),
  {
    drive: async (handle, sleep) => {
      while ((await handle.status()).waitingFor === undefined) await sleep(100);
      await handle.send("go", 1);
    },
  },
  "done",
  NOT_COMPARED,
);
