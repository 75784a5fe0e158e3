/** Tests tasks and messages that are submitted in a transaction. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { conflict } from "../../../src/transactions/errors.ts";
import { storeParticipant } from "../../../src/transactions/store/store-participant.ts";
import { never } from "./three-phase-world.ts";
import { TransactionWorld } from "./world.ts";

const MODES = ["alone", "kv", "pessimistic", "2pc", "3pc"];

/** Starts a worker and a consumer in one process, and a coordinator in another. */
async function setUp(mode = "2pc", options = {}) {
  const world = new TransactionWorld();
  const [app, worker] = [world.startProcess(), world.startProcess()];
  const ran = [];
  const received = [];
  const handler = (input) => {
    ran.push(input);
    return world.orders.values.size;
  };
  worker.q.tasks.define("mail", handler, options).start();
  worker.q.queue("events").process(async ({ value }) => void received.push(value));
  await world.advance(100);
  let number = 0;
  const transact = (work, more = {}, { q, orders } = app) =>
    q.transaction(
      async (tx) => {
        const key = `order/${++number}`;
        const locking = mode === "pessimistic" ? "pessimistic" : "optimistic";
        if (mode !== "alone") await tx.on(q.kv, { locking }).put(key, "placed");
        if (mode.endsWith("pc")) await tx.on(orders).set(key, "placed");
        return await work(tx);
      },
      { protocol: mode === "3pc" ? "3pc" : "2pc", ...more },
    );
  const run = (work, more) => world.runUntil(transact(work, more));
  const assertClean = () => {
    world.assertClean();
    assert.deepEqual([...world.keys("txn/outbox/"), ...world.keys("txn/reserved/")], []);
  };
  const [mail, events] = [app.q.tasks.type("mail", options), app.q.queue("events")];
  return { world, app, worker, mail, events, ran, received, transact, run, assertClean };
}

const refusedWith = (code, message) => (error) => {
  assert.equal(error.code, "TRANSACTION_ABORTED");
  assert.equal(error.cause.code, code, error.message);
  assert.match(error.cause.message, message);
  return true;
};

for (const mode of MODES) {
  describe(`submissions in a transaction (${mode})`, () => {
    test("only the attempt that commits submits, and workers are woken at once", async () => {
      const { world, mail, events, ran, received, run, assertClean } = await setUp(mode);
      let attempt = 0;
      const work = async (tx) => {
        await tx.on(mail).submit(++attempt, { id: "a", queueMs: 60_000 });
        await tx.on(events).send(`${attempt}`, { id: "a" });
        await new Promise((resolve) => world.client().store.clock.after(2_000, resolve));
        assert.deepEqual([ran, received, world.keys("task/mail//t/")], [[], [], []]);
        if (attempt < 3) throw conflict("test");
      };
      await assert.rejects(run(work), { code: "TRANSACTION_ABORTED" });
      await run(work, { attempts: 2 });
      await world.advance(50);
      assert.deepEqual([ran, received], [[3], ["3"]]);
      assertClean();
    });

    test("an ID is used once, inside and outside transactions", async () => {
      const { world, mail, events, ran, received, run, assertClean } = await setUp(mode);
      await world.runUntil(mail.submit("plain", { id: "old" }));
      const submit = async (tx) => {
        const tasks = await Promise.all(["old", "new", "new"].map((id, at) => tx.on(mail).submit(at, { id })));
        return [...tasks, await tx.on(events).send("first", { id: "new" })];
      };
      const [first, second] = [await run(submit), await run(submit)];
      assert.equal(first.map(({ duplicate }) => duplicate).join(), "true,false,true,false");
      assert.ok(second.every(({ duplicate }) => duplicate));
      assert.equal(second[3].messageId, first[3].messageId);
      assert.equal((await world.runUntil(events.send("again", { id: "new" }))).duplicate, true);
      await world.advance(400_000);
      assert.deepEqual([ran, received], [["plain", 1], ["first"]]);
      assert.equal((await world.runUntil(events.send("later", { id: "new" }))).duplicate, false);
      assertClean();
    });

    test("concurrent transactions conflict only on an ID, and not with pessimistic locking", async () => {
      const { world, mail, events, ran, received, transact, assertClean } = await setUp(mode);
      const all = (work, more) => world.runUntil(Promise.all(Array.from({ length: 8 }, () => transact(work, more))));
      await all(async (tx) => {
        await tx.on(mail).submit("any", { key: "k", affinity: "a" });
        await tx.on(events).send("any", { key: "k" });
      });
      const retried = await all((tx) => tx.on(mail).submit("a", { id: "a" }), { attempts: 9 });
      const locked = await all((tx) => tx.on(mail, { locking: "pessimistic" }).submit("b", { id: "b" }));
      for (const tasks of [retried, locked]) assert.equal(tasks.filter(({ duplicate }) => !duplicate).length, 1);
      await world.advance(2_000);
      assert.deepEqual([ran.length, received.length], [10, 8]);
      assertClean();
    });

    test("priority, delay, key, dependencies, queueMs and large inputs apply", async () => {
      const { world, mail, ran, run } = await setUp(mode, { perKey: { concurrency: 1 } });
      const large = "é".repeat(200_000);
      await world.runUntil(mail.pause());
      const expired = await run(async (tx) => {
        const tasks = tx.on(mail);
        const delayed = await tasks.submit("delayed", { delayMs: 40_000, key: "k" });
        await tasks.submit("dependent", { after: [delayed] });
        await tasks.submit(large, { priority: 9, affinity: "a" });
        await tasks.submit("urgent", { priority: 0, affinity: "a", queueMs: 60_000 });
        return await tasks.submit("expired", { queueMs: 1_000 });
      });
      await world.advance(10_000);
      await world.runUntil(mail.resume());
      await world.advance(20_000);
      assert.deepEqual(ran, ["urgent", large]);
      await world.advance(11_000);
      assert.deepEqual(ran.slice(2), ["delayed", "dependent"]);
      await assert.rejects(world.runUntil(expired.result()), { code: "TASK_FAILED" });
    });

    test("a message group is ordered by commit, whatever the senders' clocks", async () => {
      const { world, app, received, run, events } = await setUp(mode);
      const other = world.startProcess();
      const wallClock = other.store.clock.wallClock.bind(other.store.clock);
      other.store.clock.wallClock = () => wallClock() + 3_600_000;
      await world.runUntil(app.q.queue("events").pause());
      await run(async (tx) => {
        await Promise.all(["2", "3"].map((value) => tx.on(events).send(value, { key: "k" })));
        await other.q.queue("events").send("1", { key: "k" });
      });
      await world.runUntil(events.send("4", { key: "k" }));
      await world.runUntil(events.resume());
      await world.advance(2_000);
      assert.deepEqual(received, ["1", "2", "3", "4"]);
    });

    test("a transaction at every limit commits", async () => {
      const { world, mail, events, ran, received, run, assertClean } = await setUp(mode);
      await run(async (tx) => {
        const first = await tx.on(mail).submit("x".repeat(900_000), { id: "0", queueMs: 60_000 });
        for (let n = 1; n < 75; n++) {
          const own = n < 25 ? { id: `${n}`, after: [first] } : {};
          await tx.on(mail).submit(n, { key: `${n}`, queueMs: 60_000, ...own });
        }
        for (let n = 0; n < 25; n++) await tx.on(events).send(`${n}`, { key: `${n}` });
      });
      await world.advance(5_000);
      assert.deepEqual([ran.length, received.length], [75, 25]);
      assertClean();
    });
  });
}

test("a submission over a limit is refused when it is made", async () => {
  const { world, mail, events, run } = await setUp();
  const cases = [
    [101, (tx) => tx.on(mail).submit(1), /101 tasks and messages, limit is 100/],
    [26, (tx, n) => tx.on(mail).submit(1, { id: `${n}` }), /26 tasks and messages with an id, limit is 25/],
    [26, (tx, n) => tx.on(events).send("", { key: `${n}` }), /26 message groups, limit is 25/],
    [2, (tx) => tx.on(events).send("x".repeat(500_000)), /bytes of tasks and messages, limit is 1000000/],
  ];
  for (const [count, submit, message] of cases) {
    const work = async (tx) => {
      for (let n = 0; n < count; n++) await submit(tx, n);
    };
    await assert.rejects(run(work), refusedWith("INVALID_ARGUMENT", message));
  }
  assert.ok(!world.orders.log.some((call) => call.startsWith("prepare")));
});

test("invalid input, topics, and calls that are late or not awaited are refused", async () => {
  const validate = (value) => (typeof value === "number" ? { value } : { issues: [{ message: "not a number" }] });
  const { app, mail, run, ran } = await setUp("kv", { schema: { "~standard": { version: 1, vendor: "", validate } } });
  for (const [work, message] of [
    [(tx) => tx.on(mail).submit("1"), /not a number/],
    [(tx) => tx.on(mail).submit(1, { priority: 10 }), /priority/],
    [async (tx) => tx.on(app.q.topic("news")), /topics .* cannot join a transaction/],
    [async (tx) => void tx.on(mail).submit(1, { id: "a" }).catch(String), /await every call/],
  ]) {
    await assert.rejects(run(work), { code: "TRANSACTION_ABORTED", message });
  }
  const tasks = await run(async (tx) => tx.on(mail));
  await assert.rejects(tasks.submit(1), /this transaction has ended/);
  assert.deepEqual(ran, []);
});

test("maxLength counts the transaction's own messages, and a timeout waits for capacity", async () => {
  const { world, app, run, transact } = await setUp();
  const queue = app.q.queue("small", { maxLength: 3 });
  await world.runUntil(queue.send("plain"));
  const send = (count, options) => async (tx) => {
    for (let n = 0; n < count; n++) await tx.on(queue).send("", options);
  };
  await assert.rejects(run(send(3)), refusedWith("QUEUE_FULL", /3 messages/));
  await run(send(2));
  await assert.rejects(world.runUntil(queue.send("")), { code: "QUEUE_FULL" });
  const waiting = transact(send(1, { timeoutMs: 10_000 }));
  await world.advance(1_000);
  queue.process(async () => undefined);
  await world.runUntil(waiting);
});

test("a task type's codec applies", async () => {
  const { world, mail, ran, run } = await setUp("2pc", { codec: structured() });
  const input = new Map([[1n, new Date(0)]]);
  await world.runUntil((await run((tx) => tx.on(mail).submit(input))).result());
  assert.deepEqual(ran, [input]);
});

test("a no vote discards the submissions", async () => {
  const { world, app, mail, ran, run, assertClean } = await setUp();
  app.orders.injectFault("prepare", "refuse");
  await assert.rejects(
    run((tx) => tx.on(mail).submit(1, { id: "a" })),
    { code: "TRANSACTION_ABORTED" },
  );
  await world.advance(30_000);
  assert.deepEqual(ran, []);
  assertClean();
});

test("tasks in another cluster commit with the transaction", async () => {
  const { world, app, run } = await setUp();
  const { clock, random } = app.store;
  const far = new Quorate(new MemoryStore(new MemoryServer(clock), { clock, random }));
  const double = far.tasks.define("double", (n) => 2 * n);
  double.start();
  const submit = (tx) => tx.on(double).submit(21);
  await assert.rejects(run(submit), /storeParticipant/);
  app.q.transactions.use(storeParticipant("far", far.kv));
  assert.equal(await world.runUntil((await run(submit)).result()), 42);
});

for (const mode of ["2pc", "3pc"]) {
  describe(`recovery of submissions (${mode})`, () => {
    test("a task waits for the database's commit, and keeps its ID meanwhile", async (t) => {
      const warn = t.mock.method(process, "emitWarning", () => undefined);
      const { world, app, worker, mail, ran, transact, assertClean } = await setUp(mode);
      const orders = Object.assign(app.orders, { commit: never });
      void transact((tx) => tx.on(mail).submit("first", { id: "a", queueMs: 1_000 }));
      await world.advance(1_000);
      app.die();
      const theirs = worker.q.tasks.type("mail");
      const again = await world.runUntil(worker.q.transaction((tx) => tx.on(theirs).submit("second", { id: "a" })));
      assert.equal(again.duplicate, true);
      await world.advance(100_000);
      assert.deepEqual([ran, orders.database.values.size], [[], 0]);
      if (mode === "2pc") assert.match(warn.mock.calls[0].arguments[0], /not enqueued yet: orders .* transactions.use/);
      worker.q.transactions.use(worker.orders);
      assert.deepEqual((await world.runUntil(worker.q.transactions.recover())).errors, []);
      assert.equal(await world.runUntil(again.result()), 1);
      assert.deepEqual(ran, ["first"]);
      assertClean();
    });

    test("a plain submission that takes the ID after the decision is not overwritten", async () => {
      const { world, app, worker, mail, ran, transact, assertClean } = await setUp(mode);
      app.orders.commit = never;
      void transact(async (tx) => {
        await tx.on(mail).submit("late", { id: "a" });
        await tx.on(mail).submit("other");
      });
      await world.advance(1_000);
      app.die();
      await world.runUntil(worker.q.tasks.type("mail").submit("plain", { id: "a" }));
      worker.q.transactions.use(worker.orders);
      await world.advance(30_000);
      assert.deepEqual(ran, ["plain", "other"]);
      assertClean();
    });

    test("the submissions exist if and only if the transaction commits, whenever the coordinator crashes", async () => {
      const outcomes = new Set();
      for (let crashAt = 0; crashAt < 40; crashAt += 1) {
        const { world, app, worker, mail, events, ran, received, transact, assertClean } = await setUp(mode);
        worker.q.transactions.use(worker.orders);
        void transact(async (tx) => {
          await tx.on(mail).submit(1, { id: "a" });
          await tx.on(events).send("", { key: "k" });
        }).catch(String);
        await world.advance(crashAt);
        app.die();
        await world.advance(25_000);
        const count = world.orders.values.size;
        assert.deepEqual([ran.length, received.length, world.keys("order/").length], [count, count, count]);
        assertClean();
        outcomes.add(count);
      }
      assert.equal(outcomes.size, 2);
    });
  });
}

for (const mode of MODES) {
  describe(`faults and slow callbacks (${mode})`, () => {
    test("a write with an unknown outcome neither loses nor repeats a submission", async () => {
      for (const outcome of ["lost", "applied", { lateMs: 200 }]) {
        for (let faultAt = 1; faultAt <= 8; faultAt++) {
          const { world, app, mail, events, ran, received, run, assertClean } = await setUp(mode);
          const txn = app.store.txn.bind(app.store);
          let count = 0;
          app.store.txn = (request, options) => {
            const isWrite = request.success.some(({ type }) => type !== "range");
            if (isWrite && ++count === faultAt) app.store.faults.nextWrites(outcome);
            return txn(request, options);
          };
          const code = await run(async (tx) => {
            await tx.on(mail).submit(1);
            await tx.on(events).send("", { key: "k" });
          }).catch((error) => error.code);
          // After an unknown outcome, pessimistic locks remain until their lease expires.
          await world.advance(45_000);
          const expected = code === "OUTCOME_UNKNOWN" ? Number(outcome !== "lost") : Number(code === undefined);
          assert.deepEqual([ran.length, received.length], [expected, expected], `${faultAt}: ${code}`);
          assertClean();
          if (count < faultAt) break;
        }
      }
    });

    test("submissions are delivered after later ones have overtaken them", async () => {
      const { world, app, mail, events, ran, received, run } = await setUp(mode, { perKey: { concurrency: 1 } });
      const all = [{}, { key: "k" }, { delayMs: 100 }, { key: "k", delayMs: 100 }];
      const submitAll = async (tasks, queue) => {
        for (const options of all) await Promise.all([tasks.submit(1, options), queue.send("", options)]);
      };
      await run(async (tx) => {
        await submitAll(tx.on(mail), tx.on(events));
        for (let round = 0; round < 10; round++) await submitAll(mail, events);
        await new Promise((resolve) => app.store.clock.after(2_000, resolve));
      });
      await world.advance(500);
      assert.deepEqual([ran.length, received.length], [44, 44]);
    });
  });
}

test("a handle that is used before the commit says why the task is unknown", async () => {
  const { mail, run } = await setUp();
  const work = async (tx) => await (await tx.on(mail).submit(1)).result();
  await assert.rejects(run(work), refusedWith("TASK_UNKNOWN", /transaction has committed/));
});

test("an outbox that a full store refuses is reported at once, and applied when there is space", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const { world, app, mail, ran, run, assertClean } = await setUp();
  const txn = app.store.txn.bind(app.store);
  const full = t.mock.method(app.store, "txn", async (request, options) => {
    if (request.success[0]?.type !== "deleteRange") return await txn(request, options);
    throw new QuorateError("NO_SPACE", GrpcStatus.resourceExhausted, "the store is full");
  });
  await run((tx) => tx.on(mail).submit(1));
  assert.match(warn.mock.calls[0]?.arguments[0] ?? "", /not enqueued yet: .*the store is full/);
  full.mock.restore();
  await world.advance(20_000);
  assert.deepEqual(ran, [1]);
  assertClean();
});
