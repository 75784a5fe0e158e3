/** Tests entities on each store, including while its leader is killed. See `fixture.ts`. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { inspect } from "node:util";
import type { Quorate } from "../../../src/api/quorate.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { eventually } from "../../support/eventually.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

function defineWallets(q: Quorate, name: string) {
  const wallets = q.entities.define(name, {
    initial: () => ({ cents: 0, received: [] as number[] }),
    methods: {
      deposit: (wallet, cents: number) => (wallet.state.cents += cents),
      withdraw(wallet, cents: number) {
        if (wallet.state.cents < cents) throw new RangeError("insufficient funds");
        return (wallet.state.cents -= cents);
      },
      payLater: (wallet, to: string, cents: number) =>
        wallet.setAlarm("pay", { id: `${cents}`, delayMs: 50 }, to, cents),
      pay: (wallet, to: string, cents: number) => wallet.send(wallets, to).receive(cents),
      receive: (wallet, cents: number) => wallet.state.received.push(cents),
    },
    alarms: { pay: (wallet, to: string, cents: number) => wallet.send(wallets, to).receive(cents) },
  });
  return wallets;
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);

function becomes(read: () => Promise<unknown>, expected: unknown): Promise<void> {
  return eventually(inspect(expected), async () => assert.deepEqual(await read(), expected), { withinMs: 5_000 });
}

describe("entities", { skip }, () => {
  let fixture: BehaviourFixture;

  before(async () => {
    fixture = await fixtureFromEnvironment();
  });
  after(() => fixture?.stop());

  const client = (index: number): Quorate => fixture.clients[index] as Quorate;
  const inEachClient = (name: string) => fixture.clients.map((q) => defineWallets(q, name));
  const keysUnder = async (prefix: string): Promise<string[]> =>
    (await Array.fromAsync(client(0).kv.range({ prefix }))).map(({ key }) => key.slice(prefix.length));

  test("concurrent calls of one key take effect one at a time, and a call ID gets its first result", async () => {
    const types = inEachClient("calls");
    const results = await Promise.all(types.flatMap((wallets) => upTo(25).map(() => wallets.get("ada").deposit(1))));
    assert.deepEqual(
      results.toSorted((a, b) => a - b),
      upTo(100),
    );
    const repeated = await Promise.all(types.map((wallets) => wallets.get("ada", { callId: "rent" }).withdraw(70)));
    assert.deepEqual(repeated, [30, 30, 30, 30]);
    await assert.rejects(types[0].get("ada", { callId: "rent" }).withdraw(1), { code: "MISMATCH" });
    await assert.rejects(types[1].get("ada").withdraw(31), RangeError);
    assert.equal((await types[2].read("ada")).cents, 30);
  });

  test("a write whose response or request is lost takes effect once", async (t) => {
    const { store } = client(0);
    const wallets = defineWallets(client(0), "lost");
    await wallets.get("ada").deposit(1);
    // PostgreSQL has another method for shared writes.
    const [target, method] = store.databaseServer ? [store.databaseServer, "tryTxn"] : [store, "txn"];
    const txn = target[method].bind(target);
    let loss: "response" | "request" | undefined;
    t.mock.method(target, method, async (request, options) => {
      if (loss === undefined || !/type: 'put'.*lost\/\/state\//s.test(inspect(request, { depth: null })))
        return await txn(request, options);
      const isApplied = loss === "response";
      loss = undefined;
      if (isApplied) await txn(request, options);
      throw new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, "the connection was lost");
    });
    let total = 1;
    for (const kind of ["response", "request"] as const) {
      for (const options of [{}, { callId: kind }]) {
        loss = kind;
        assert.equal(await wallets.get("ada", options).deposit(1), ++total);
        assert.equal(loss, undefined);
      }
    }
    assert.equal((await defineWallets(client(1), "lost").read("ada")).cents, total);
  });

  test("calls, alarms and messages take effect once, and messages in order, while the leader is killed", async () => {
    const types = inEachClient("faults");
    const workers = types.slice(0, 2).map((wallets) => wallets.start());
    const repeat = async (call: () => Promise<unknown>): Promise<unknown> =>
      call().catch((error) => (error.code === "OUTCOME_UNKNOWN" ? repeat(call) : Promise.reject(error)));
    const pay = async (): Promise<void> => {
      for (const cents of upTo(12)) {
        const wallets = types[cents % types.length];
        await repeat(() => wallets.get("ada", { callId: `now ${cents}` }).pay("bob", cents));
        await repeat(() => wallets.get("ada", { callId: `later ${cents}` }).payLater("eve", cents));
      }
    };
    await fixture.withFault(pay());
    for (const key of ["bob", "eve"]) {
      for await (const wallet of types[3].watch(key)) if (wallet !== null && wallet.received.length >= 12) break;
    }
    await Promise.all(workers.map((worker) => worker.drain()));
    for (const key of ["bob", "eve"]) assert.deepEqual((await types[2].read(key)).received, upTo(12));
  });

  test("a transaction's calls and messages commit or abort together, alone and with another participant", async () => {
    const q = client(0);
    const wallets = defineWallets(q, "transfers");
    const ledger = new MemoryParticipant(new MemoryDatabase("entities"), q.store.clock);
    await using _ = defineWallets(client(1), "transfers").start();
    await wallets.get("ada").deposit(25);
    const transfer = (hasLedger: boolean) =>
      q.transaction(
        async (tx) => {
          if (hasLedger) await tx.on(ledger).set("last", "ada");
          await tx.on(wallets).get("bob").deposit(10);
          await tx.on(wallets).get("bob").pay("eve", 10);
          await tx.on(wallets).get("ada").withdraw(10);
        },
        { attempts: 10 },
      );
    await transfer(false);
    await transfer(true);
    await assert.rejects(transfer(true), /insufficient funds/);
    assert.deepEqual([await wallets.get("ada").deposit(0), await wallets.get("bob").deposit(0)], [5, 20]);
    await becomes(async () => (await wallets.read("eve"))?.received, [10, 10]);
  });

  test("list, watch and erase", async () => {
    const [wallets, others] = inEachClient("reads");
    for (const key of ["a/1", "a/é", "b"]) await wallets.get(key, { callId: "first" }).deposit(1);
    const listed = await Array.fromAsync(others.list({ prefix: "a/" }), ({ key }) => key);
    assert.deepEqual(new Set(listed), new Set(["a/1", "a/é"]));
    const states = others.watch("b");
    assert.equal((await states.next()).value.cents, 1);
    await others.erase("b");
    assert.equal((await states.next()).value, null);
    assert.deepEqual(await keysUnder("entity/reads//call/b/"), []);
    // This client still has the erased record in its cache.
    assert.equal(await wallets.get("b", { callId: "first" }).deposit(7), 7);
    assert.equal((await states.next()).value.cents, 7);
    await states.return();
  });

  test("the sweep deletes the call IDs of removed tasks, and keeps those of failed tasks and those with a lease", async () => {
    const q = client(0);
    const wallets = defineWallets(q, "sweep");
    const charge = q.tasks.define(
      "charge",
      async (_: null, task) => {
        await wallets.get("ada", { callId: task }).deposit(1);
        if (task.id === "failed") throw new Error("declined");
      },
      { attempts: 1 },
    );
    const worker = charge.start().on("failed", () => undefined);
    for (const id of ["failed", "removed"]) await (await charge.submit(null, { id })).result().catch(() => undefined);
    await worker.drain();
    await charge.handle("removed").remove();
    await becomes(() => keysUnder("entity/sweep//swept/"), ["charge"]);
    await q.kv.put("entity/sweep//task-call/ada/charge/leased/0", "", { lease: await q.session() });
    // The previous sweep was long ago, and another client has not looked yet.
    await q.kv.put("entity/sweep//swept/charge", "0");
    const others = defineWallets(client(1), "sweep");
    await using _ = client(1)
      .tasks.type<null, number>("charge", { attempts: 1 })
      .work((_, task) => others.get("ada", { callId: task }).deposit(1));
    await charge.handle("failed").retry();
    await charge.handle("failed").result();
    const ids = async () => (await keysUnder("entity/sweep//task-call/ada/charge/")).map((key) => key.split("/")[0]);
    await becomes(ids, ["failed", "leased"]);
    assert.equal((await wallets.read("ada")).cents, 2);
  });
});
