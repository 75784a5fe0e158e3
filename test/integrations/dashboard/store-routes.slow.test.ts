import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import * as fc from "fast-check";
import { escapeBytes, unescapeBytes } from "../../../src/dashboard/server/routes/escaped-bytes.ts";
import { refused, saga } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";

const WAIT = { withinMs: 30_000 };
let d: DashboardUnderTest;
before(async () => {
  d = await startDashboard();
});
after(() => d.close());

test("unescapeBytes() restores any bytes that escapeBytes() escaped, and rejects an invalid escape sequence", async () => {
  const text = fc
    .string({ unit: fc.constantFrom(...Array.from("\\rx0é\r\n\u0085\ufeff😀")) })
    .map((one) => Buffer.from(one));
  await fc.assert(
    fc.property(fc.oneof(fc.uint8Array(), text), fc.boolean(), (bytes, multiline) => {
      assert.deepEqual(unescapeBytes(escapeBytes(bytes, { multiline })), Buffer.from(bytes));
    }),
  );
  assert.throws(() => unescapeBytes("a\\q"), /invalid escape \\q/);
});

test("key listing returns each key and folder exactly once across pages", async () => {
  const flat = Array.from({ length: 60 }, (_, n) => `tree/k${n + 10}`);
  const nested = Array.from({ length: 150 }, (_, n) => `tree/a/${n}`);
  await Promise.all(
    ["tree/", "tree/a", "tree/a0", ...flat, ...nested, Buffer.from("tree/\xff", "latin1")].map((key) =>
      d.q.kv.put(key, ""),
    ),
  );
  const found: string[] = [];
  for (let cursor: string | null = ""; cursor !== null;) {
    const page: { rows: readonly { key: string }[]; next: string | null } = await d.call("listKeys", {
      prefix: "tree/",
      cursor,
    });
    found.push(...page.rows.map(({ key }) => key));
    cursor = page.next;
  }
  assert.deepEqual(found, ["tree/", "tree/a", "tree/a/", "tree/a0", ...flat, "tree/\\xff"]);
  assert.ok(await d.call("getKey", { key: "tree/\\xff", revision: 0 }));
});

test("stale edits, stale deletions and duplicate creations change nothing", async () => {
  const { revision } = await d.q.kv.put("cas", "old");
  await d.q.kv.put("cas", "new");
  await assert.rejects(d.call("putKey", { key: "cas", revision, value: "x" }), { code: "CONFLICT" });
  await assert.rejects(d.call("putKey", { key: "cas", revision: 0, value: "x" }), /already exists/);
  await assert.rejects(d.call("deleteKey", { key: "cas", revision }), { code: "CONFLICT" });
  assert.equal((await d.q.kv.get("cas"))?.value, "new");
});

test("a key's history is paginated, and ends at the compacted revision", async () => {
  for (let n = 1; n <= 12; n++) await d.q.kv.put("history", String(n));
  const history = (revision: number) => d.call("keyHistory", { key: "history", revision });
  const first = await history(0);
  assert.deepEqual(
    (await history(first.next ?? 0)).rows.map(({ value }) => value),
    ["2", "1"],
  );
  await d.q.store.compact(first.rows[1]?.revision ?? 0);
  const { rows, compacted } = await history(0);
  assert.deepEqual([rows.map(({ value }) => value), compacted], [["12", "11"], true]);
});

test("every kind of lock shows its holder, fencing token and waiters", async () => {
  const { q } = d;
  const label = "web-1";
  for (const [kind, name, acquire] of [
    ["lock", "a/b", () => q.lock("a/b", { label }).acquire()],
    ["rw", "c", () => q.readWriteLock("c", { label }).write.acquire()],
    ["semaphore", "d", () => q.semaphore("d", { permits: 1, label }).acquire()],
    ["election", "e", () => q.election("e").campaign(label)],
    ["election", "f", () => q.rankedElection("f").campaign({ number: 1, value: label })],
  ] as const) {
    const held = await acquire();
    const waiter = acquire();
    await eventually(
      `${name} has one waiter`,
      async () => assert.equal((await d.call("getLock", { kind, name })).waiters, 1),
      WAIT,
    );
    const { rows } = await d.call("listLocks", { kind, prefix: name });
    assert.deepEqual(
      rows.map((row) => [row.name, row.holders, row.waiters, row.claims[0]?.label, row.claims[0]?.fence]),
      [[name, 1, 1, label, String(held.fence)]],
    );
    await held.release();
    await (await waiter).release();
  }
});

test("a service's summary counts all its instances and those that are up, and the instance list starts with the one in maintenance", async () => {
  await using _a = await d.q.services.register({ service: "api", id: "a", address: "127.0.0.1", port: 1 });
  await using b = await d.q.services.register({ service: "api", id: "b", address: "127.0.0.1", port: 2 });
  await b.maintenance("upgrade");
  assert.deepEqual((await d.call("listServices", {})).rows, [
    { name: "api", instances: 2, up: 1, zones: [], tags: [] },
  ]);
  assert.equal((await d.call("listInstances", { name: "api" })).rows[0]?.reason, "upgrade");
});

test("a transaction is listed while a participant has not voted", async () => {
  const vote = Promise.withResolvers<"yes">();
  const done = async (): Promise<void> => undefined;
  const slow = {
    name: "slow",
    commit: done,
    abort: done,
    inDoubt: async () => [],
    status: async () => "prepared" as const,
    begin: async () => ({ handle: { write: done }, prepare: () => vote.promise, commitAlone: done, rollback: done }),
  };
  const running = d.q.transaction(
    async (tx) => {
      await tx.on(slow).write();
      await tx.on(d.q.kv).put("order", "placed");
    },
    { timeoutMs: 300_000 },
  );
  await eventually(
    "the transaction is listed",
    async () => assert.equal((await d.call("listTransactions", {})).rows.length, 1),
    WAIT,
  );
  vote.resolve("yes");
  await running;
});

test("a stuck saga is found and retried", async () => {
  let broken = true;
  const run = (): void => {
    if (broken) throw refused("carrier is down");
  };
  await using orders = d.q.sagas.define(
    "shop/order",
    saga()
      .step("pay", { run: () => 1 })
      .pivot()
      .step("ship", { run, retry: { attempts: 1 } }),
  );
  const name = { kind: "saga", type: "shop/order", id: "a/1 é" } as const;
  await orders.start(null, { id: name.id });
  const reaches = (state: string) =>
    eventually(state, async () => assert.equal((await d.call("getSaga", name))?.state, state), WAIT);
  const stuck = async () => (await d.call("listStuckSagas", { kind: "saga" })).rows.map(({ type, id }) => [type, id]);
  await reaches("stuck");
  assert.deepEqual(await stuck(), [[name.type, name.id]]);
  broken = false;
  await d.call("retrySaga", { ...name, repairs: 0, startedAt: (await d.call("getSaga", name)).startedAt });
  await reaches("done");
  assert.deepEqual(await stuck(), []);
});

test("a saga without a definition is found and cancelled", async () => {
  const name = { kind: "tcc", type: "undefined", id: "1" } as const;
  await d.q.tcc.type(name.type).start(null, { id: name.id });
  await eventually(
    "the saga is listed",
    async () => {
      const [row] = (await d.call("listStuckSagas", { kind: "tcc" })).rows;
      assert.deepEqual([row?.id, row?.unmatched], ["1", true]);
      assert.match(row.reason, /no running process defines "undefined"/);
    },
    WAIT,
  );
  await d.call("cancelSaga", { ...name, repairs: 0, startedAt: (await d.call("getSaga", name)).startedAt });
  assert.equal((await d.call("getSaga", name))?.state, "compensated");
});

test("sagas with large outputs are listed and shown, with what is missing", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const plan = saga()
    .step("large", { run: () => "x".repeat(1_000_000) })
    .step("huge", { run: () => ({ id: 7, body: "x".repeat(15_000_000) }) })
    .pivot()
    .step("ship", { run: () => Promise.reject(refused("carrier is down")) });
  for (const type of ["export", "import"]) {
    await using sagas = d.q.sagas.define(type, plan);
    await assert.rejects((await sagas.start(null, { id: "1" })).result(), { code: "SAGA_STUCK" });
  }
  const { rows } = await d.call("listStuckSagas", { kind: "saga" });
  assert.deepEqual(
    rows.map(({ type }) => type),
    ["export", "import"],
  );
  const { steps, outputs } = await d.call("getSaga", { kind: "saga", type: "export", id: "1" });
  assert.deepEqual(outputs, { huge: { id: 7 } });
  assert.match(steps.large.missing, /has 1000002 bytes.*quorate saga show/);
  assert.match(steps.huge.missing, /has at least 15000008 bytes.*missing: body/);
});

test("a semaphore shows its holders after the session that created it has ended", async () => {
  const session = await d.q.session({ ttlMs: 120_000 });
  await d.q.semaphore("pool", { permits: 3, session }).acquire();
  await using _permit = await d.q.semaphore("pool", { permits: 3 }).acquire();
  await session.close();
  const { claims } = await d.call("getLock", { kind: "semaphore", name: "pool" });
  assert.deepEqual(
    claims.map(({ detail }) => detail),
    ["1 of 3 permits"],
  );
});
