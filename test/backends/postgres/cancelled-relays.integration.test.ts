/** `cancelAll` and `purge` right after a `tx.submit` whose relay has not made its submission. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

const replacing = { key: "booking", until: "finished", onConflict: "replace" } as const;
const LATER = { delayMs: 600_000 };
const WAITING = ["blocked", "waiting"] as const;

/** The bulk operations, as functions of a client and a filter. */
const OPERATIONS = {
  "cancelAll of one type": (q, filter) => q.tasks.type("reminder").cancelAll(filter),
  "cancelAll of all types": (q, filter) => q.tasks.cancelAll(filter),
  "purge of one type": (q, filter) => q.tasks.type("reminder").purge({ state: WAITING, ...filter }),
  "purge of all types": (q, filter) => q.tasks.purge({ state: WAITING, ...filter }),
};

/** Runs the type's relays, but none of its tasks, and returns the inputs of those that are left to run. */
async function survivors(q, type) {
  await type.pause();
  const worker = type.work(() => {});
  const relays = q.tasks.type(`${type.name}/tx.submit`);
  await until("the relays have ended", async () => (await relays.count({ state: [...WAITING, "running"] })) === 0);
  await worker.drain();
  const tasks = await Array.fromAsync(type.list({ state: WAITING }));
  const statuses = await Promise.all(tasks.map(({ id }) => type.handle(id).status({ details: true })));
  return statuses.flatMap(({ input }) => input).sort((a, b) => a.localeCompare(b));
}

describe("bulk operations and the relays of tx.submit", { skip: missing(POSTGRES), concurrency: 3 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());
  const open = (t) => openSchema(t, server.connectionString);

  test("cancelAll takes the committed submissions that have its labels", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("reminder");
    const book = (booking) =>
      transact((tx) =>
        tx.submit(type, booking, { unique: { ...replacing, key: booking }, labels: { booking }, delayMs: 600_000 }),
      );
    const relays = [await book("a"), await book("a"), await book("b")];
    assert.equal(await type.cancelAll({ state: "running" }), 0);
    assert.equal(await type.cancelAll({ key: "unique:b" }), 0);
    assert.equal(await type.cancelAll({ labels: { booking: "a" }, limit: 1 }), 1);
    assert.equal(await type.cancelAll({ labels: { booking: "a" } }), 1);
    type.work(() => {});
    const { id } = await relays[2].result(WAIT);
    for (const relay of relays.slice(0, 2)) assert.equal((await relay.status()).state, "cancelled");
    assert.deepEqual(await Array.fromAsync(type.list(), (task) => task.id), [id]);
  });

  for (const [name, operate] of Object.entries(OPERATIONS)) {
    test(`${name} tests each filter on the task that a relay would submit`, async (t) => {
      const { q, transact, open: connect } = await open(t);
      const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 7).toString("base64") }] });
      const type = q.tasks.type("reminder", { codec });
      // Like the CLI, it has neither the type's options nor its key.
      const operator = await connect();
      const submit = (input, options) =>
        transact((tx) => tx.submit(type, input, { unique: { key: input, until: "finished" }, ...options }));
      await submit("old", LATER);
      await until(
        "a millisecond has passed",
        (
          (start) => () =>
            Date.now() > start + 1
        )(Date.now()),
      );
      const submittedBefore = Date.now() - 1;
      await submit("kept", { ...LATER, key: "other", id: "kept" });
      await submit("kept too", { ...LATER, key: "other", unique: { key: "kept too", until: "started" } });
      await submit("key", { ...LATER, key: "acme" });
      const debounce = { key: "digest", windowMs: 600_000, collect: { maxItems: 10 } };
      await transact((tx) => tx.submit(type, ["x".repeat(200_000)], { debounce, key: "acme" }));
      await submit("prefix", { runAt: new Date(Date.now() + 600_000), id: "import/1" });
      await submit("ready", {});
      await submit("limited", { key: "other" });
      await submit("dependant", { after: [await q.tasks.type("first").submit(1, LATER)] });

      for (const [filter, count] of [
        [{ key: "unique:kept" }, 0],
        [{ step: "any" }, 0],
        [{ submittedAfter: Date.now() + 60_000 }, 0],
        [{ submittedBefore }, 1],
        [{ stage: "ready", state: "waiting" }, 1],
        [{ stage: "blockedByKey", state: "blocked" }, 1],
        [{ state: "blocked" }, 1],
        [{ key: "acme" }, 2],
        [{ prefix: "import/", stage: "delayed", state: "waiting" }, 1],
      ])
        assert.equal(await operate(operator, filter), count, JSON.stringify(filter));
      assert.deepEqual(await survivors(q, type), ["kept", "kept too"]);
    });

    test(`${name} also ends what a selected relay would replace`, async (t) => {
      const { q, transact } = await open(t);
      const type = q.tasks.type("reminder");
      const optionsOf = (booking, id) => ({ ...LATER, unique: { ...replacing, key: booking }, id });
      const book = (booking, id) => transact((tx) => tx.submit(type, id, optionsOf(booking, id)));
      const holder = await type.submit("first", optionsOf("a", "first"));
      await type.submit("other", optionsOf("b", "other"));
      for (const id of ["second", "selected-a"]) await book("a", id);
      for (const id of ["selected-c", "later"]) await book("c", id);
      assert.equal(await operate(q, { prefix: "selected" }), 2);
      assert.equal((await holder.status()).state, "cancelled");
      assert.deepEqual(await survivors(q, type), ["later", "other"]);
    });

    test(`${name} leaves a newer plain replacement, which the selected relay would not replace`, async (t) => {
      const { q, transact } = await open(t);
      const type = q.tasks.type("reminder");
      const optionsOf = (booking, id) => ({ ...LATER, unique: { ...replacing, key: booking }, id });
      const book = (booking, id) => transact((tx) => tx.submit(type, id, optionsOf(booking, id)));
      for (const booking of ["a", "b"]) {
        await book(booking, `selected-${booking}`);
        await type.submit(`newer-${booking}`, optionsOf(booking, `newer-${booking}`));
      }
      await book("b", "selected-newest");
      assert.equal(await operate(q, { prefix: "selected" }), 3);
      assert.deepEqual(await survivors(q, type), ["newer-a"]);
    });

    for (const moment of ["before", "after"]) {
      test(`${name} takes a task once, just ${moment} a running relay submits it`, async (t) => {
        const { q, transact } = await open(t);
        const type = q.tasks.type("reminder");
        const submitWith = type.submitWith.bind(type);
        const ended = Promise.withResolvers();
        t.mock.method(type, "submitWith", async (input, options, ...rest) => {
          // The worker does not learn of the cancellation in time.
          const submit = () => submitWith(input, { ...options, signal: undefined, timeoutMs: 1_000 }, ...rest);
          const submitted = moment === "after" ? await submit() : undefined;
          const count = await operate(q, { key: "acme", submittedBefore });
          try {
            return submitted ?? (await submit());
          } finally {
            ended.resolve(count);
          }
        });
        const relay = await transact((tx) => tx.submit(type, 1, { ...LATER, unique: replacing, key: "acme" }));
        const submittedBefore = Date.now() + 1;
        type.work(() => {});
        assert.equal(await ended.promise, 1);
        if (moment === "before") await assert.rejects(relay.result(WAIT), { code: "TASK_CANCELLED" });
        assert.equal(await type.count({ state: WAITING }), 0);
      });
    }
  }

  test("a failed task stays replaced by a relay that is cancelled", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("reminder", { attempts: 1 });
    const worker = type.work(() => Promise.reject(new Error("down"))).on("failed", () => {});
    const monday = await type.submit("Monday", { unique: replacing });
    await assert.rejects(monday.result(WAIT), { code: "TASK_FAILED" });
    await worker.drain();
    await transact((tx) => tx.submit(type, "Friday", { unique: replacing, ...LATER }));
    assert.equal(await type.cancelAll(), 1);
    await assert.rejects(monday.retry(), /has replaced it/);
  });

  test("a replacing relay that is cancelled also ends the children of the holder's earlier runs", async (t) => {
    const { q, transact } = await open(t);
    const [type, child] = [q.tasks.type("reminder"), q.tasks.type("child")];
    const worker = type.work((input, task) =>
      input === "rest" ? task.receive("never") : task.spawn("child", child, null).then(() => task.continueWith("rest")),
    );
    const holder = await type.submit("first", { unique: replacing });
    await until("the second run waits", async () => (await holder.status()).stage === "suspended");
    await worker.drain();
    await transact((tx) => tx.submit(type, "next", { unique: replacing, id: "next" }));
    assert.equal(await type.cancelAll({ prefix: "next" }), 1);
    assert.deepEqual([(await holder.status()).state, await child.count({ state: "cancelled" })], ["cancelled", 1]);
  });

  test("a purge ends an earlier relay that waits for capacity in its key's slot", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("reminder", { maxLength: 1 });
    const blocker = await type.submit("blocker", LATER);
    const book = (id) => transact((tx) => tx.submit(type, id, { ...LATER, unique: replacing, id }));
    const [first] = [await book("first"), await book("second")];
    const worker = type.work(() => {});
    await until("the relay has begun", async () => (await first.status()).state === "running");
    assert.equal(await type.purge({ state: "waiting", prefix: "second" }), 1);
    await blocker.cancel();
    await worker.drain();
    assert.deepEqual(await survivors(q, type), []);
  });

  for (const isEnded of [true, false]) {
    test(`erase cancels the task of an earlier relay that ${isEnded ? "ends" : "submits"} during the call`, async (t) => {
      const { q, transact, open: connect } = await open(t);
      const [type, labels] = [q.tasks.type("reminder"), { customer: "c42" }];
      const relay = await transact((tx) => tx.submit(type, 1, { unique: replacing, labels }));
      const [operator, worker, cancelled] = [await connect(), await connect(), Promise.withResolvers()];
      const [range, txn] = [operator.store.range.bind(operator.store), worker.store.databaseServer.tryTxn];
      t.mock.method(worker.store.databaseServer, "tryTxn", async (request, options) => {
        const text = JSON.stringify(request, (_, value) => (typeof value === "bigint" ? 0 : value));
        if (!isEnded && text.includes("duplicate") && text.includes("finishedAt")) await cancelled.promise;
        return await txn(request, options);
      });
      let hasRun = false;
      // This read gives the call its revision.
      t.mock.method(operator.store, "range", async (request, options) => {
        const response = await range(request, options);
        if (!request.key.endsWith("//t/") || request.rangeEnd || hasRun) return response;
        hasRun = true;
        worker.tasks.type("reminder").work((_, task) => task.receive("never"));
        await (isEnded ? relay.result(WAIT) : until("the task exists", async () => (await type.count()) === 1));
        assert.equal((await relay.status()).state, isEnded ? "done" : "running");
        return response;
      });
      await operator.tasks.erase({ labels, onWait: () => cancelled.resolve(null) });
      assert.deepEqual([hasRun, await q.tasks.count()], [true, 0]);
    });
  }

  test("erase leaves nothing of a committed submission", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("reminder");
    const labels = { customer: "c42" };
    await transact((tx) => tx.submit(type, 1, { unique: replacing, labels, key: "acme" }));
    assert.equal(await q.tasks.erase({ labels }), 1);
    assert.equal(await q.tasks.count(), 0);
  });

  test("erase waits for a cleanup's relay and its task, unless that has a delay", async (t) => {
    const { q, transact } = await open(t);
    const [refund, labels, paid] = [q.tasks.type("refund"), { customer: "c42" }, []];
    const submit = (tx, key, options = {}) =>
      tx.submit(refund, key, { unique: { key, until: "finished" }, labels, ...options });
    const order = q.tasks.define("order", async (_, task) => {
      task.onCancel("refund", async () => {
        await transact((tx) => submit(tx, "now").then(() => submit(tx, "later", LATER)));
      });
      await task.receive("shipped");
    });
    order.start();
    const handle = await order.submit(null, { labels });
    await until("the order waits", async () => (await handle.status()).stage === "suspended");
    await handle.cancel();
    await assert.rejects(handle.result(WAIT), { code: "TASK_CANCELLED" });
    await assert.rejects(q.tasks.erase({ labels, waitMs: 0 }), { code: "TIMEOUT" });
    await refund.pause();
    refund.work((input) => void paid.push(input));
    await until("the relay has submitted", async () => (await refund.count()) === 1);
    await assert.rejects(q.tasks.erase({ labels, waitMs: 0 }), { code: "TIMEOUT" });
    await refund.resume();
    await q.tasks.erase({ labels });
    assert.deepEqual([paid, await q.tasks.count()], [["now"], 0]);
  });
});
