/** Calls inside distributed transactions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryServer } from "../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../src/client/connection/testing/memory-store.ts";
import { storeParticipant } from "../../src/index.ts";
import { defineWallets, scripted, setUp } from "./world.ts";

function twoStores() {
  const all = setUp();
  const own = all.connect();
  const { store } = all.world.client();
  const other = all.connect({}, { store: new MemoryStore(new MemoryServer(store.clock), store) });
  own.q.transactions.use(storeParticipant("west", other.q.kv));
  return { ...all, own, q: own.q, east: defineWallets(own.q), west: defineWallets(other.q) };
}

test("transfers between stores keep the total beside plain calls of a busy key", async () => {
  const { run, q, east, west, connect } = twoStores();
  await run(east.get("ada").set(1_000));
  const plain = defineWallets(connect().q);
  let [isBusy, deposits, attempts] = [true, 0, 0];
  const stream = (async () => {
    for (; isBusy; deposits++) await plain.get("ada").deposit(1);
  })();
  const transfer = async (tx) => {
    attempts++;
    await Promise.all([tx.on(east).get("ada").withdraw(10), tx.on(east).get("ada").withdraw(20)]);
    await tx.on(west).get("bob").deposit(30);
  };
  await run(Promise.all(Array.from({ length: 10 }, () => q.transaction(transfer, { attempts: 5 }))));
  isBusy = false;
  await run(stream);
  assert.deepEqual(
    [await run(east.read("ada")), await run(west.read("bob"))],
    [{ cents: 700 + deposits }, { cents: 300 }],
  );
  assert.ok(attempts <= 12, `${attempts} attempts`);
});

test("a throw aborts all calls, and a call takes no ID", async () => {
  const { run, q, east, west, refusal } = twoStores();
  const transfer = q.transaction(async (tx) => {
    await tx.on(west).get("bob").deposit(30);
    await tx.on(east).get("ada").withdraw(30);
  });
  await assert.rejects(run(transfer), (error) => (error.cause ?? error) instanceof RangeError);
  assert.equal(await run(west.read("bob")), null);
  const withId = q.transaction(async (tx) => await tx.on(east).get("ada", { callId: "1" }).deposit(1));
  assert.match((await refusal(withId, "TRANSACTION_ABORTED")).cause.message, /callId.*one key that marks all of it/);
});

test("calls and reads wait for a prepared transaction, and name one that stays in doubt", async () => {
  const { world, run, q, east, west, refusal } = twoStores();
  await run(east.get("ada").set(100));
  const vote = Promise.withResolvers();
  const ignore = async () => undefined;
  const branch = { handle: { touch: ignore }, prepare: () => vote.promise, rollback: ignore };
  const slow = { name: "slow", begin: async () => branch, commit: ignore, abort: ignore, inDoubt: async () => [] };
  const transfer = q.transaction(
    async (tx) => {
      await tx.on(east).get("ada").withdraw(30);
      await tx.on(west).get("bob").balance();
      await tx.on(slow).touch();
    },
    { timeoutMs: 60_000 },
  );
  await world.advance(100);
  await refusal(east.get("ada").deposit(1), "CONFLICT", /"ada" of "wallet": deposit\(\).*prepared branch/);
  await refusal(east.read("ada"), "CONFLICT");
  const waiting = Promise.all([east.read("ada"), east.get("ada").balance(), west.get("bob").deposit(1)]);
  await world.advance(500);
  vote.resolve("yes");
  await run(transfer);
  assert.deepEqual(await run(waiting), [{ cents: 70 }, 70, 1]);
});

test("a refused task aborts the transaction, even if the callback catches the error", async () => {
  const { run, q, refusal } = twoStores();
  const jobs = q.tasks.type("job", { maxLength: 1 });
  await run(jobs.submit(1));
  const type = q.entities.define("t", {
    initial: () => 0,
    methods: { go: (entity) => entity.submit(jobs, ++entity.state) },
  });
  const caught = q.transaction((tx) =>
    tx
      .on(type)
      .get("k")
      .go()
      .catch(() => "ignored"),
  );
  assert.equal((await refusal(caught, "TRANSACTION_ABORTED")).cause.code, "QUEUE_FULL");
  assert.equal(await run(type.read("k")), null);
});

test("due alarms commit even if the transaction aborts, and an alarm that it sets runs", async () => {
  const { world, run, q, west } = twoStores();
  const type = q.entities.define("t", {
    initial: () => 0,
    methods: { arm: (entity) => entity.setAlarm("ring", { delayMs: 1_000 }), look: (entity) => entity.state },
    alarms: { ring: (entity) => entity.state++ },
  });
  const arm = () =>
    q.transaction(async (tx) => [await tx.on(type).get("k").arm(), await tx.on(west).get("bob").deposit(1)]);
  await run(arm());
  await world.advance(2_000);
  const aborted = q.transaction(async (tx) => assert.fail(`saw ${await tx.on(type).get("k").look()}`));
  await assert.rejects(run(aborted), (error) => (error.cause ?? error).message === "saw 1");
  assert.equal(await run(type.read("k")), 1);
  type.start();
  await run(arm());
  await world.advance(3_000);
  assert.equal(await run(type.read("k")), 2);
});

test("a message of a committed transaction is not overtaken while its outbox waits", async () => {
  const { world, run, q } = twoStores();
  const logs = q.entities.define("log", { initial: () => [], methods: { add: (log, line) => log.state.push(line) } });
  logs.start();
  const { type, call } = scripted(q, {
    methods: { run: (entity, _, lines) => lines.forEach(([key, line]) => entity.send(logs, key).add(line)) },
  });
  const committing = Promise.withResolvers();
  const ignore = async () => undefined;
  const branch = { handle: { touch: ignore }, prepare: async () => "yes", rollback: ignore };
  const slow = {
    name: "slow",
    begin: async () => branch,
    commit: () => committing.promise,
    abort: ignore,
    inDoubt: async () => [],
  };
  const lines = Array.from({ length: 15 }, (_, at) => [`k${at}`, "first"]);
  const transaction = q.transaction(async (tx) => [
    await tx.on(type).get("k").run(0, lines),
    await tx.on(slow).touch(),
  ]);
  await world.advance(200);
  await run(call(null, [["k0", "second"]]));
  await world.advance(2_000);
  committing.resolve();
  await run(transaction);
  await world.advance(2_000);
  assert.deepEqual([await run(logs.read("k0")), await run(logs.read("k14"))], [["first", "second"], ["first"]]);
});

test("a cached record is not written while a prepared transaction locks it", async () => {
  const { world, run, q, east } = twoStores();
  await run(east.get("ada").set(100));
  // A transaction does not claim an idle key, so only its lock stops the call.
  await world.advance(2_000);
  const vote = Promise.withResolvers();
  const ignore = async () => undefined;
  const branch = { handle: { touch: ignore }, prepare: () => vote.promise, rollback: ignore };
  const slow = { name: "slow", begin: async () => branch, commit: ignore, abort: ignore, inDoubt: async () => [] };
  const transfer = q.transaction(async (tx) => [await tx.on(east).get("ada").withdraw(30), await tx.on(slow).touch()]);
  await world.advance(100);
  const deposit = east.get("ada").deposit(1);
  await world.advance(100);
  vote.resolve("yes");
  await run(transfer);
  assert.deepEqual([await run(deposit), await run(east.read("ada"))], [71, { cents: 71 }]);
});
