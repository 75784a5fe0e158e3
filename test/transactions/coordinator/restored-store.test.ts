/** A store is restored from a backup that was taken while branches were prepared, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withCoordinatorLogAside } from "../../../src/cli/backup/coordinator-log.ts";
import { restore } from "../../../src/cli/backup/restore.ts";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { Quorate } from "../../../src/core.ts";
import { setCoordinatorLogAside } from "../../../src/server/member/coordinator-log.ts";
import { clusterCommand } from "../../../src/server/state-machine/command.ts";
import { CoordinatorId } from "../../../src/transactions/coordinator/coordinator-id.ts";
import { MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { seeded } from "../../support/seeded.ts";
import { placeOrder, TransactionWorld } from "./world.ts";

function keysOf({ keyspace }, prefix = "") {
  const { key, rangeEnd } = prefixRange(prefix);
  return keyspace.range(rangeRequest(key, { rangeEnd })).kvs;
}

const backUp = (server) =>
  keysOf(server).map(({ key, value, lease, version, createRevision }) => ({
    key,
    value,
    lease,
    version,
    createRevision,
  }));

function storeOn(world, server) {
  const { clock, random } = world.client().store;
  return new MemoryStore(server, { clock, random });
}

/** Restores into a new server by default, and returns a client of it that has registered the databases. */
async function restored(
  world,
  backup,
  { how = "restore", server = new MemoryServer(world.client().store.clock) } = {},
) {
  const store = storeOn(world, server);
  const saved = (async function* () {
    yield* backup;
  })();
  const options = { overwrite: how === "merge", leases: new Map(backup.map(({ lease }) => [lease, 600])) };
  await world.runUntil(restore(store, how === "snapshot" ? saved : withCoordinatorLogAside(saved), options));
  if (how === "snapshot") setCoordinatorLogAside(server.keyspace);
  const [orders, stock] = [world.orders, world.stock].map((database) => new MemoryParticipant(database, store.clock));
  const q = new Quorate(store);
  q.transactions.use(orders, stock);
  return { q, server, orders, stock, operator: new Quorate(storeOn(world, server)).transactions };
}

/** Loses a process whose order 1 is prepared everywhere, before its decision or after it. Returns a backup. */
async function interrupt(world, isDecided, work = (client) => placeOrder(client, 1)) {
  const client = world.startProcess();
  for (const participant of [client.orders, client.stock]) participant.latencyMs = 50;
  work(client).catch(() => undefined);
  const hasDecision = () => keysOf(world.server, "txn/slot/").some(({ value }) => /"decision":\{/.test(value));
  const hasPrepared = () => world.stock.inDoubt.length > 0 && world.keys("txn/branch/").length > 0;
  let backup;
  while (!hasDecision()) {
    if (hasPrepared()) backup = backUp(world.server);
    if (hasPrepared() && !isDecided) break;
    await world.advance(1);
  }
  client.die();
  return isDecided ? backUp(world.server) : backup;
}

for (const how of ["restore", "snapshot"]) {
  test(`after a ${how}, the store has a new ID, and recovery applies the stored decision`, async () => {
    const world = new TransactionWorld();
    const backup = await interrupt(world, true, ({ q, orders, stock }) =>
      q.transaction(async (tx) => {
        await tx.on(orders).set("1", "placed");
        await tx.on(stock).set("1", "taken");
        await tx.on(q.tasks.type("mail")).submit(1, { id: "1" });
      }),
    );
    const copy = await restored(world, backup, { how });
    assert.deepEqual([keysOf(copy.server, "txn/realm"), keysOf(copy.server, "txn/slot/")], [[], []]);
    await world.advance(1_000);
    assert.deepEqual([world.orders.values.get("1"), world.stock.values.get("1")], ["placed", "taken"]);
    assert.equal((await world.runUntil(copy.q.tasks.type("mail").handle("1").status())).state, "waiting");
    assert.deepEqual(await world.runUntil(copy.operator.list()), []);
    await world.runUntil(placeOrder(copy, 2));
    assert.notEqual(keysOf(copy.server, "txn/realm")[0].value, world.value("txn/realm"));
  });
}

for (const outcome of ["committed", "aborted"]) {
  test(`an undecided transaction stays in doubt through two restores, until it is resolved as ${outcome}`, async () => {
    const world = new TransactionWorld();
    const first = await restored(world, await interrupt(world, false));
    await world.runUntil(placeOrder(first, 2));
    await world.runUntil(first.q.close());
    const { operator, server } = await restored(world, backUp(first.server));
    await world.advance(60_000);
    const [name] = world.stock.inDoubt;
    const [view, ...others] = await world.runUntil(operator.list());
    assert.deepEqual([view.name, view.state, view.waiting, others], [name, "prepared", ["kv", "orders", "stock"], []]);
    assert.ok(view.note.includes(`quorate txn resolve ${name} --commit`));
    assert.equal((await world.runUntil(operator.resolve(name, outcome))).state, outcome);
    await world.advance(20_000);
    const stored = [world.orders.values.has("1"), world.stock.values.has("1"), keysOf(server, "order/1").length > 0];
    assert.deepEqual(stored, Array(3).fill(outcome === "committed"));
    assert.deepEqual([world.stock.inDoubt, await world.runUntil(operator.list())], [[], []]);
  });
}

test("a stored decision cannot be contradicted, and waits for a participant that is not registered", async () => {
  const world = new TransactionWorld();
  const server = new MemoryServer(world.client().store.clock);
  const store = storeOn(world, server);
  const backup = await interrupt(world, true);
  const leases = new Map(backup.map(({ lease }) => [lease, 600]));
  await world.runUntil(restore(store, withCoordinatorLogAside(backup), { overwrite: false, leases }));
  const { transactions } = new Quorate(store);
  await world.runUntil(transactions.use(new MemoryParticipant(world.orders, store.clock)).recover());
  const [{ name, state, waiting }] = await world.runUntil(transactions.list());
  assert.deepEqual([state, waiting], ["committing", ["stock"]]);
  await assert.rejects(world.runUntil(transactions.resolve(name, "aborted")), { code: "CONTRADICTION" });
});

test("a merge keeps the target's ID and slots, also if the backup is the target's own", async () => {
  const world = new TransactionWorld();
  const backup = await interrupt(world, true);
  const other = await restored(world, []);
  await world.runUntil(placeOrder(other, 2));
  for (const server of [other.server, world.server]) {
    const [id] = keysOf(server, "txn/realm");
    await restored(world, backup, { how: "merge", server });
    await world.advance(20_000);
    assert.deepEqual([keysOf(server, "txn/realm"), keysOf(server, "order/1").length], [[id], 1]);
  }
  const { operator } = await restored(world, backUp(world.server));
  await world.advance(1_000);
  assert.deepEqual(await world.runUntil(operator.list()), []);
});

test("every member gets the same keys from a snapshot, also of a store that was full", async () => {
  const world = new TransactionWorld();
  const backup = await interrupt(world, true);
  const results = [];
  for (const isFull of [false, true]) {
    const server = new MemoryServer(world.client().store.clock);
    const unleased = backup.filter(({ lease }) => lease === 0n);
    await world.runUntil(restore(storeOn(world, server), unleased, { overwrite: false, leases: new Map() }));
    if (isFull) server.keyspace.apply(clusterCommand({ type: "alarm", action: "activate", memberId: 1n, alarm: 1 }));
    assert.equal(setCoordinatorLogAside(server.keyspace), true);
    assert.equal(server.keyspace.alarms.list().length, Number(isFull));
    results.push(backUp(server));
  }
  assert.deepEqual(results[0], results[1]);
});

test("a restored store splits no transaction, whether its original continues or is lost", async () => {
  const seen = { committed: 0, resolved: 0, "resolved 3pc": 0 };
  for (let seed = 1; seed <= 40; seed++) {
    const [world, random] = [new TransactionWorld(seed), seeded(seed)];
    const isLost = seed % 2 === 0;
    const client = world.startProcess();
    [client.orders.latencyMs, client.stock.latencyMs] = [random.pick([2, 40]), random.pick([30, 400])];
    const acknowledged = [];
    const numbers = [1, 2, 3, 4, 5, 6];
    for (const number of numbers) {
      const protocol = random.pick(["2pc", "2pc", "3pc"]);
      client.store.clock.after(random.below(4 * client.stock.latencyMs), () => {
        placeOrder(client, number, { protocol }).then(
          () => acknowledged.push(number),
          () => undefined,
        );
      });
    }
    await world.advance(client.stock.latencyMs * 3 + random.below(client.stock.latencyMs * 3));
    const backup = backUp(world.server);
    await world.advance(random.below(client.stock.latencyMs));
    if (isLost) client.die();
    const copy = await restored(world, backup, { how: random.pick(["restore", "snapshot"]) });
    await world.advance(60_000);
    if (!isLost) {
      for (const number of numbers) assert.equal(world.assertAtomic(number), true, `seed ${seed}, order ${number}`);
      continue;
    }
    // The operator commits what another participant has committed, as the manual says.
    for (const { name, note } of await world.runUntil(copy.operator.list())) {
      assert.match(note, /quorate txn resolve/);
      const isCommitted = [world.orders, world.stock].some(({ log }) => log.includes(`commit ${name}`));
      await world.runUntil(copy.operator.resolve(name, isCommitted ? "committed" : "aborted"));
      seen[name.includes("3pc") ? "resolved 3pc" : "resolved"] += 1;
    }
    await world.advance(30_000);
    for (const number of numbers) {
      const [inOrders, inStock] = world.visibility(number);
      assert.equal(inOrders, inStock, `seed ${seed}, order ${number}`);
      assert.ok(inOrders || !acknowledged.includes(number), `seed ${seed}, order ${number}`);
      assert.ok(inOrders || keysOf(copy.server, `order/${number}`).length === 0, `seed ${seed}, order ${number}`);
      seen.committed += Number(inOrders);
    }
    const left = [world.orders.inDoubt, world.stock.inDoubt, keysOf(copy.server, "txn/branch/")];
    assert.deepEqual([seed, ...left, await world.runUntil(copy.operator.list())], [seed, [], [], [], []]);
  }
  for (const [what, count] of Object.entries(seen)) assert.ok(count > 0, `nothing was ${what}`);
});

test("a client that has not detected the restore forgets the original's ID once it finds none", async () => {
  const world = new TransactionWorld(1);
  const id = new CoordinatorId(storeOn(world, world.server));
  await world.runUntil(id.getOrCreate());
  setCoordinatorLogAside(world.server.keyspace);
  assert.deepEqual([id.from(keysOf(world.server, "txn/realm")), await world.runUntil(id.read())], [null, null]);
});
