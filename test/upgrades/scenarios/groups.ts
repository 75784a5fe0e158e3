/** State that only 0.12 and later releases write: a parent that waits for a group with members in every state. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { eventually } from "../../support/eventually.ts";
import { DECADES_MS, notAgain, type Scenario, untilHanging, WAIT } from "./scenario.ts";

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
