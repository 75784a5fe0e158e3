/** The application of examples/auction in virtual time, and the check that its harness ends with. */
// Needs its own process: it resolves "quorate" to the sources.
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { test } from "node:test";
import { verifyLot, verifyWallets } from "../../examples/auction/harness/verify.ts";
import { MemoryServer } from "../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../src/client/connection/testing/memory-store.ts";
import { setUp } from "../entities/world.ts";
import "./example-imports.ts";
import { read, root } from "./page.ts";

const { startAuction } = await import("../../examples/auction/app/auction.ts");

function startServers() {
  const { world, run, connect } = setUp();
  const westServer = new MemoryServer(world.client().store.clock);
  function startServer(name) {
    const east = connect({ sessionTtlMs: 5_000, transactions: { sweepMs: 5_000 } });
    const west = connect(
      {},
      { store: new MemoryStore(westServer, { clock: east.store.clock, random: east.store.random }) },
    );
    const api = startAuction(east.q, west.q, name);
    async function send(path, method = "PUT") {
      const response = await api(new Request(`http://localhost/lots/${path}`, { method }));
      return response.ok ? await response.json() : response.status;
    }
    return { east, west, put: (path, method?) => run(send(path, method)) };
  }
  const [east, west] = [connect().q, connect({}, { store: new MemoryStore(westServer, world.client().store) }).q];
  const stateOf = (q, type, key) => run(q.entities.define(type, { initial: () => ({}), methods: {} }).read(key));
  return {
    world,
    startServer,
    lot: (key) => stateOf(east, "lot", key),
    balances: async () => [
      (await stateOf(east, "wallet", "ada"))?.balance,
      (await stateOf(west, "wallet", "cleo"))?.balance,
    ],
  };
}

test("the application has at most 130 lines, and no cast", () => {
  const source = globSync("examples/auction/app/*", { cwd: root }).map(read).join("");
  assert.ok(source.match(/\n/g).length <= 130);
  assert.doesNotMatch(source.replace(/\/[/*].*/g, ""), /\bas\b|\bany\b|[\w)\]]![.,;)]/);
});

test("any server takes a bid once, and refuses late bids and wrong requests", async () => {
  const { world, startServer, lot, balances } = startServers();
  const [one, two] = [startServer("one"), startServer("two")];
  const expectations = [
    [one, "a/bids?id=1&bidder=cleo&amount=40", 404],
    [one, "a?title=Lamp&seller=ada&seconds=10", "accepted"],
    [two, "a?title=Lamp&seller=ada&seconds=10", "accepted"],
    [two, "a?title=Desk&seller=ada&seconds=10", 409],
    [two, "b?title=Desk&seller=ada&seconds=10", "accepted"],
    [one, "a/bids?id=1&bidder=cleo&amount=40", "accepted"],
    [two, "a/bids?id=1&bidder=cleo&amount=40", "accepted"],
    [two, "a/bids?id=1&bidder=cleo&amount=41", 409],
    [two, "a/bids?id=2&bidder=ben&amount=40", "too low"],
    [two, "a/bids?id=3&bidder=eve&amount=50", 400],
    ...["", "0", "40.5", "501", "x"].map((amount) => [two, `a/bids?id=3&bidder=ben&amount=${amount}`, 400]),
    [two, "a/offers", 404],
  ];
  for (const [server, path, result] of expectations) assert.equal(await server.put(path), result, path);
  assert.equal(await one.put("a", "DELETE"), 405);
  await world.advance(15_000);
  assert.deepEqual([(await lot("a")).status, (await lot("b")).status], ["paid", "unsold"]);
  assert.equal(await two.put("a/bids?id=4&bidder=ben&amount=99"), "closed");
  assert.deepEqual([(await lot("a")).bids.length, await balances()], [1, [10_040, 9_960]]);
});

test("a winner who cannot pay leaves the lot unpaid", async () => {
  const { world, startServer, lot, balances } = startServers();
  const { put } = startServer("one");
  for (let key = 1; key <= 21; key++) {
    await put(`${key}?title=Lamp&seller=ada&seconds=1`);
    await put(`${key}/bids?id=1&bidder=cleo&amount=500`);
    await world.advance(2_000);
  }
  assert.deepEqual([(await lot("21")).status, await balances()], ["unpaid", [20_000, 0]]);
});

test("a lot is paid once, at whichever write of its close or payment the server crashes", async () => {
  for (let [crashAt, hasCrashed] = [1, true]; hasCrashed; crashAt++) {
    const { world, startServer, lot, balances } = startServers();
    const { east, west, put } = startServer("one");
    await put("a?title=Lamp&seller=ada&seconds=1");
    await put("a/bids?id=1&bidder=cleo&amount=40");
    let writes = 0;
    for (const { store } of [east, west]) {
      const txn = store.txn.bind(store);
      store.txn = async (request, options) => {
        if (writes >= crashAt) await new Promise(() => undefined);
        const response = await txn(request, options);
        if (request.success.some(({ type }) => type !== "range") && ++writes === crashAt) east.process.kill();
        return response;
      };
    }
    await world.advance(3_000);
    hasCrashed = writes >= crashAt;
    assert.ok(hasCrashed || crashAt > 6, `there were only ${writes} writes`);
    startServer("two");
    await world.advance(40_000);
    assert.deepEqual([(await lot("a")).status, await balances()], ["paid", [10_040, 9_960]], `write ${crashAt}`);
  }
});

test("the final check finds each kind of wrong result", () => {
  const bid = { id: "1", bidder: "cleo", amount: 40 };
  const lot = { title: "Lamp", seller: "ada", closesAt: 100, status: "paid", bids: [{ ...bid, at: 50, via: "one" }] };
  const receipt = { lot: "a", bid, result: "accepted", sentAt: 40, answeredAt: 60 };
  const other = { ...receipt, bid: { ...bid, id: "2", amount: 41 } };
  verifyLot("a", lot, [receipt]);
  for (const [change, receipts, message] of [
    [{ status: "closed" }, [], /is closed/],
    [{ bids: [...lot.bids, ...lot.bids] }, [], /does not exceed/],
    [{ closesAt: 50 }, [], /stored after the deadline/],
    [{}, [other], /stored copies of 2/],
    [{}, [{ ...receipt, result: "too low" }], /stored copies of 1/],
    [{}, [{ ...receipt, sentAt: 100 }], /open for 1 after/],
    [{}, [{ ...other, result: "closed" }], /before its deadline/],
    [{}, [{ ...other, result: "too low" }], /was the best bid/],
  ] as const)
    assert.throws(() => verifyLot("a", { ...lot, ...change }, receipts), message);

  const wallets = (ada, cleo) => new Map(Object.entries({ ada, ben: 10_000, cleo, dan: 10_000 }));
  verifyWallets([lot], wallets(10_040, 9_960));
  assert.throws(() => verifyWallets([lot], wallets(10_000, 9_960)), /the total/);
  assert.throws(() => verifyWallets([lot], wallets(10_080, 9_920)), /the balance of ada/);
});
