/** Parents with groups: one has members in every state, one is in the middle of an `add`, and one has cancelled a group. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { eventually } from "../../support/eventually.ts";
import { DECADES_MS, notAgain, type Scenario, untilHanging, untilSuspended, WAIT } from "./scenario.ts";

function types(q, name, isFixed) {
  const options = { attempts: 1, keepMs: DECADES_MS };
  const row = q.tasks.define(`${name}-row`, (input) => assert.ok(isFixed || input !== "failed"), options);
  const handler = async (_, task) => {
    const rows = task.group("rows", row);
    await rows.add("page", () => [{ input: "done" }, { input: "failed" }, { input: "waiting", delayMs: 3_600_000 }]);
    return await rows.settled();
  };
  return { row, type: q.tasks.define(name, handler, options) };
}

export const groups: Scenario = {
  async write({ q, name }) {
    const { row, type } = types(q, name, false);
    const parent = await type.submit(null, { id: "parent" });
    await using _worker = type.start();
    await using _rows = row.start().on("failed", () => undefined);
    const check = async () => {
      assert.equal((await parent.status()).stage, "suspended");
      assert.equal((await parent.group("rows").counts()).unfinished, 1);
    };
    await eventually("the parent waits for one member", check, { withinMs: 10_000 });
  },
  async resume({ q, name }) {
    const { row, type } = types(q, name, true);
    const group = type.handle("parent").group("rows");
    assert.deepEqual(await group.counts(), { total: 3, unfinished: 1, done: 1, failed: 1, cancelled: 0 });
    for await (const { id } of group.list({ state: "waiting" })) await row.handle(id).reschedule({ delayMs: 0 });
    assert.equal(await group.retryFailed(), 1);
    await using _worker = type.start();
    await using _rows = row.start();
    assert.equal((await type.handle("parent").result(WAIT)).done, 3);
  },
};

const WHOLE = { depth: null, maxArrayLength: null };
const PAGE = Array.from({ length: 300 }, (_, input) => input);

function importTypes(q, name, read, onRow = (_) => undefined) {
  const options = { keepMs: DECADES_MS };
  const row = q.tasks.define(`${name}-row`, onRow, options);
  const handler = async (_, task) => {
    const [first, second] = [task.group("first", row), task.group("second", row)];
    await first.add("page", () => read([{ input: -1 }]));
    await second.add("page", () => read(PAGE.map((input) => ({ input }))));
    await second.add("last page", () => [{ input: PAGE.length }]);
    return [(await first.settled()).done, (await second.settled()).done];
  };
  return { row, type: q.tasks.define(name, handler, options) };
}

/** The parent has crashed in an `add`, before its last batch of members. Another group's `add` has the same name. */
export const unfinishedAdd: Scenario = {
  async write({ api, q, name }) {
    await untilHanging(async (hang) => {
      const isLastBatch = (request) => inspect(request, WHOLE).includes(`"submitted":${PAGE.length}`);
      const txn = (request, call) => (isLastBatch(request) ? hang() : q.store.txn(request, call));
      // Without `databaseServer`, a client of PostgreSQL sends its batches through `txn` too.
      const replaced = { txn, databaseServer: undefined };
      const store = new Proxy(q.store, { get: (real, key) => bound(key in replaced ? replaced : real, key) });
      const { type } = importTypes(new api.Quorate(store), name, (items) => items);
      await type.submit(null, { id: "parent" });
      type.start();
    });
    const { total } = await q.tasks.type(name).handle("parent").group("second").counts();
    assert.ok(total > 0 && total < PAGE.length, `${total} members were added`);
  },
  async resume({ q, name }) {
    const rows = [];
    const { row, type } = importTypes(q, name, notAgain, (input) => void rows.push(input));
    await using _worker = type.start();
    await using _rows = row.start({ concurrency: 32 });
    assert.deepEqual(await type.handle("parent").result(WAIT), [1, PAGE.length + 1]);
    assert.deepEqual(
      rows.toSorted((a, b) => a - b),
      [-1, ...PAGE, PAGE.length],
    );
  },
};

const bound = (object, key) => (typeof object[key] === "function" ? object[key].bind(object) : object[key]);

/** Two groups share the name of their adds. The first is cancelled while no worker runs its member. */
function cancellingType(q, name, tables) {
  const options = { attempts: 1, keepMs: DECADES_MS };
  const handler = async (_, task) => {
    const groupOf = (table) => task.group(table, q.tasks.type(`${name}-row`, options));
    await Promise.all(tables.map((table) => groupOf(table).add("page", () => [{ input: table }])));
    const users = groupOf("users");
    await users.cancel();
    const { cancelled } = await users.settled();
    const refusal = await users.add("more", () => []).catch(({ code }) => code);
    return { cancelled, refusal, done: (await groupOf("orders").settled()).done };
  };
  return q.tasks.define(name, handler, options);
}

export const cancelledGroup: Scenario = {
  async write({ q, name }) {
    const type = cancellingType(q, name, ["users", "orders"]);
    const parent = await type.submit(null, { id: "parent" });
    await using _worker = type.start();
    await untilSuspended(parent);
  },
  async resume({ q, name }) {
    const type = cancellingType(q, name, ["orders", "users"]);
    const parent = type.handle("parent");
    await assert.rejects(parent.group("users").retryFailed(), { code: "FAILED_PRECONDITION" });
    await using _worker = type.start();
    await using _rows = q.tasks.define(`${name}-row`, (input) => input, { attempts: 1, keepMs: DECADES_MS }).start();
    assert.deepEqual(await parent.result(WAIT), { cancelled: 1, refusal: "FAILED_PRECONDITION", done: 1 });
    const [{ result }] = await Array.fromAsync(parent.group("orders").results());
    assert.equal(result, "orders");
  },
};

function holdingType(q, name) {
  return q.tasks.define(name, async (_, task) => {
    const rows = task.group("rows", q.tasks.type(`${name}-row`));
    await rows.add("page", () => [{ input: 7 }]);
    await rows.settled();
    await task.receive("repaired");
    return await task.step("read", async () => (await Array.fromAsync(rows.results()))[0].result);
  });
}

/** Only 0.14 and later releases hold a done member for its waiting parent. */
export const heldMember: Scenario = {
  async write({ q, name }) {
    const type = holdingType(q, name);
    const parent = await type.submit(null, { id: "parent" });
    await using _worker = type.start();
    await using _rows = q.tasks.define(`${name}-row`, (input) => input).start();
    const check = async () => assert.equal((await parent.status()).waitingFor?.[0]?.name, "repaired");
    await eventually("the parent waits for its message", check, { withinMs: 10_000 });
  },
  async resume({ q, name, hasLeases }) {
    if (!hasLeases) return;
    const type = holdingType(q, name);
    await type.handle("parent").send("repaired", true);
    await using _worker = type.start();
    assert.equal(await type.handle("parent").result(WAIT), 7);
  },
};
