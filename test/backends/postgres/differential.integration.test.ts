/** Sends the same random requests to PostgreSQL and to the in-memory keyspace, and compares responses and events. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import * as fc from "fast-check";
import { connect } from "../../../src/backends/postgres/index.ts";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { comparison, deleteOp, getOp, isAbsent, putOp } from "../../../src/client/kv/requests.ts";
import * as arbitrary from "../../../src/server/state-machine/testing/arbitraries.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { open } from "./clients.ts";
import { traffic } from "./routing-support.ts";

const LIMIT = { timeoutMs: 60_000 };
const lease = fc.constantFrom(1n, 2n, -3n, 9_007_199_254_740_993n);
const call = fc.oneof(
  { weight: 10, arbitrary: fc.tuple(fc.constant("put"), arbitrary.putRequest) },
  { weight: 2, arbitrary: fc.tuple(fc.constant("deleteRange"), arbitrary.deleteRangeRequest) },
  { weight: 12, arbitrary: fc.tuple(fc.constant("range"), arbitrary.rangeRequest) },
  { weight: 14, arbitrary: fc.tuple(fc.constant("txn"), arbitrary.txnRequest(2)) },
  { weight: 2, arbitrary: fc.tuple(fc.constant("grantLease"), fc.constant(600), lease) },
  { weight: 1, arbitrary: fc.tuple(fc.constant("revokeLease"), lease) },
);

/** Keys whose log prefixes do not all sort as the keys do. */
const KEYS = ["a/b", "a/b/", "a/b//", "a/b//c", "a/b//c1", "a/b//c2", "a/b//d", "a/b0//c", "a/bc/d/e/f", "\xff"];
const key = fc.constantFrom(...KEYS);
const revisionTest = fc
  .tuple(key, fc.constantFrom("createRevision", "modRevision"), fc.constantFrom(0, 0, 2, 3, 4))
  .map(([name, field, revision]) => comparison(name, { [field]: revision }));
const puts = fc
  .uniqueArray(fc.tuple(key, fc.string(), fc.constantFrom(0n, 0n, 0n, 1n, -3n)), {
    selector: ([name]) => name,
    maxLength: 4,
  })
  .map((all) => all.map((put) => putOp(...put)));
const conditions = fc.array(revisionTest, { maxLength: 1 });
/** The transactions that `write_flat` tries first, although they are broadcast. */
const smallWrite = fc.tuple(conditions, conditions, puts).map(([outer, inner, [first, ...rest]]) => {
  const nested = { type: "txn", request: { compare: inner, success: rest, failure: [] } };
  return ["txn", { compare: outer, success: first ? [nested, first] : [nested], failure: [getOp("a/b")] }];
});

const rangeEnd = fc.constantFrom("", "", "\0", ...KEYS);
/** A write as a queue makes it: it creates keys that it expects to be absent, and reads or deletes others. */
const creation = fc
  .tuple(key, rangeEnd, fc.oneof(fc.constant(null), key), fc.constantFrom(0n, 0n, -3n, -3n, -3n, 1n), fc.boolean())
  .chain(([absent, end, other, id, isSwapped]) => {
    const access = fc.tuple(fc.constantFrom(getOp, deleteOp), key).map(([op, name]) => op(name));
    return fc.tuple(fc.array(access, { maxLength: 2 }), access).map(([before, after]) => {
      const branches = [[...before, putOp(other ?? absent, "new", id), getOp(absent)], [after]];
      const [success, failure] = isSwapped && other !== null ? branches.toReversed() : branches;
      return { type: "txn", request: { compare: [isAbsent(absent, end)], success, failure } };
    });
  });
const batchOfCreations = fc
  .array(creation, { minLength: 1, maxLength: 3 })
  .map((success) => ["txn", { compare: [], success, failure: [] }]);

/** Most pairs of these can share a statement, and many touch the same keys. None fails on the server. */
function concurrentWrite() {
  const name = fc.constantFrom(...KEYS, ..."bcdefghijklmnopqrstuvwxy".split(""));
  const read = fc
    .tuple(name, fc.constantFrom("", "\0", "m"), fc.constantFrom({}, { limit: 1, sortOrder: 2, sortTarget: 2 }))
    .map(([start, end, options]) => getOp(start, { rangeEnd: end, ...options }));
  const write = fc
    .tuple(name, fc.constantFrom("put", "put", "deleteRange"), fc.constantFrom(0n, -3n), fc.boolean())
    .map(([target, type, id, prevKv]) => {
      const { request } = type === "put" ? putOp(target, `${id}`, id) : deleteOp(target);
      return { type, request: { ...request, prevKv } };
    });
  const condition = fc.oneof(
    fc.tuple(name, fc.constantFrom(0, 1, 2)).map(([target, version]) => comparison(target, { version })),
    name.map((target) => isAbsent(target)),
    name.map((start) => isAbsent(start, `${start}~`)),
  );
  const compare = fc.array(condition, { maxLength: 1 });
  const branch = fc.array(fc.oneof(read, write), { maxLength: 2 });
  const nested = fc.record({ compare, success: branch, failure: branch }).map((request) => ({ type: "txn", request }));
  const op = fc.oneof(read, read, write, nested);
  return fc.record({ compare, success: fc.tuple(op, write, op), failure: branch });
}

/** Removes what legitimately differs between the stores, and the classes of their records. */
function comparable(value) {
  if (Array.isArray(value)) return value.map(comparable);
  if (typeof value !== "object" || value === null) return value;
  if ("createRevision" in value) {
    const { key, createRevision, modRevision, version, lease } = value;
    return { key, value: value.value, createRevision, modRevision, version, lease };
  }
  const { header, sentAt: _, ...fields } = value;
  const copy = Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, comparable(field)]));
  // The keyspace leaves it to the encoder to omit values.
  if (value.keysOnly) for (const kv of copy.kvs) kv.value = "";
  return header === undefined ? copy : { ...copy, revision: header.revision };
}

/** Which of several faults in one transaction is reported is unspecified. */
const FAULTS = new Set(["KEY_NOT_FOUND", "LEASE_NOT_FOUND", "FUTURE_REVISION", "COMPACTED"]);

function outcomeOf(store, [method, ...args]) {
  return store[method](...args, LIMIT).then(comparable, (error) => {
    if (error.code === "INTERNAL") throw error;
    return FAULTS.has(error.code) && method !== "range" ? "refused" : error.code;
  });
}

/** Excludes what only PostgreSQL rejects, and negative revisions, which etcd treats differently inside a transaction. */
function isPortable([, request]) {
  const text = JSON.stringify(request, (_, field) => (typeof field === "bigint" ? 0 : field));
  return !/"revision":-|"result":(-|[4-9])|"target":(-|[5-9])/.test(text);
}

async function history(store, until, range = { key: "\0", rangeEnd: "\0" }) {
  const batches = [];
  const request = { ...range, startRevision: 2, prevKv: true, without: [], progress: false };
  for await (const batch of store.watch(request)) {
    batches.push(comparable(batch));
    if (batch.revision >= until) break;
  }
  return batches;
}

describe("the PostgreSQL store", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  test("responds to random requests, and reports their events, as a member does", async () => {
    const property = fc.property(
      fc.array(call.filter(isPortable), { minLength: 80, maxLength: 120 }),
      async (calls) => {
        await using q = await connect(server.connectionString, { schema: randomUUID(), connectTimeoutMs: 60_000 });
        await using model = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
        using _keepAlive = setInterval(() => undefined, 1_000);
        for (const request of calls) {
          const [actual, expected] = await Promise.all([outcomeOf(q.store, request), outcomeOf(model, request)]);
          assert.deepEqual({ request, outcome: actual }, { request, outcome: expected });
        }
        const last = await model.put({ key: "end", value: "", lease: 0n }, LIMIT);
        await q.kv.put("end", "", LIMIT);
        assert.deepEqual(await history(q.store, last.header.revision), await history(model, last.header.revision));
      },
    );
    await fc.assert(property, { numRuns: Number(process.env["QUORATE_TEST_RUNS"] ?? 15), endOnFailure: true });
  });

  test("gives writes that share a statement the results, revisions and events that they have in sequence", async (t) => {
    const seen = traffic(t);
    const property = fc.property(fc.array(concurrentWrite(), { minLength: 300, maxLength: 300 }), async (requests) => {
      // With one connection, writes are sent in the order of their calls.
      await using q = await open(server.connectionString, { maxConnections: 1 });
      await using model = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
      using _keepAlive = setInterval(() => undefined, 1_000);
      for (const store of [q.store, model]) await store.grantLease(600, -3n);
      seen.statements.length = 0;
      const outcomes = await Promise.all(requests.map((request) => outcomeOf(q.store, ["txn", request])));
      assert.ok(seen.statements.filter((text) => text.includes(".write_shared(")).length >= 15);
      for (const [at, request] of requests.entries()) {
        const expected = await outcomeOf(model, ["txn", request]);
        assert.deepEqual({ request, outcome: outcomes[at] }, { request, outcome: expected });
      }
      const last = await model.put({ key: "end", value: "", lease: 0n }, LIMIT);
      await q.kv.put("end", "", LIMIT);
      const events = async (store) => (await history(store, last.header.revision)).flatMap((batch) => batch.events);
      assert.deepEqual(await events(q.store), await events(model));
    });
    await fc.assert(property, { numRuns: Number(process.env["QUORATE_TEST_RUNS"] ?? 2), endOnFailure: true });
  });

  for (const { kind, write, numRuns } of [
    { kind: "small writes", write: smallWrite, numRuns: 2 },
    { kind: "batches that create keys", write: batchOfCreations, numRuns: 4 },
  ]) {
    test(`applies ${kind}, and reports them to a watch of any range, as a member does`, async () => {
      const property = fc.property(fc.array(write, { minLength: 60, maxLength: 80 }), async (calls) => {
        await using q = await connect(server.connectionString, { schema: randomUUID(), connectTimeoutMs: 60_000 });
        await using model = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
        using _keepAlive = setInterval(() => undefined, 1_000);
        // The last write ends the history of every range.
        const last = { compare: [], success: KEYS.map((name) => putOp(name, "last")), failure: [] };
        let revision = 0;
        for (const request of [["grantLease", 600, -3n], ...calls, ["txn", last]]) {
          const [actual, expected] = await Promise.all([outcomeOf(q.store, request), outcomeOf(model, request)]);
          assert.deepEqual({ request, outcome: actual }, { request, outcome: expected });
          revision = expected.revision;
        }
        for (const [at, start] of KEYS.entries()) {
          for (const end of ["", "\0", ...KEYS.slice(at + 1)]) {
            const range = { key: start, rangeEnd: end };
            assert.deepEqual(await history(q.store, revision, range), await history(model, revision, range));
          }
        }
      });
      await fc.assert(property, { numRuns, endOnFailure: true });
    });
  }
});
