/** Sends the same random writes of task keys to PostgreSQL and to the in-memory keyspace, and compares responses and events. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { comparison, deleteOp, getOp, isAbsent, prefixRange, putOp } from "../../../src/client/kv/requests.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT, open } from "./clients.ts";
import { traffic } from "./routing-support.ts";

const KEYS = ["c", "m", "t", "w"].flatMap((part) => ["0", "1", "10"].map((name) => `task/x//${part}/${name}`));
const key = fc.constantFrom(...KEYS);
const rarely = (usual, rare) => fc.oneof({ weight: 12, arbitrary: usual }, { weight: 1, arbitrary: rare });
const error = rarely(fc.constant(0), fc.constant(1));

/** Each yields a function of the current keys and revision, so that most comparisons hold. */
const compare = fc.oneof(
  fc.tuple(key, fc.constantFrom("createRevision", "modRevision"), error).map(
    ([name, field, wrong]) =>
      (kvs) =>
        comparison(name, { [field]: (kvs.get(name)?.[field] ?? 0) + wrong }),
  ),
  fc.tuple(key, fc.nat(2), fc.boolean()).map(([name, age, isRange]) => (_, revision) => ({
    ...comparison(name, { modRevision: Math.max(0, revision + 1 - age) }, "<"),
    rangeEnd: isRange ? `${name}z` : "",
  })),
  rarely(fc.constant("task/x//d/"), key).map((name: string) => () => isAbsent(name, `${name}z`)),
);
const operation = rarely(
  fc.oneof(
    fc
      .tuple(key, fc.constantFrom(0, 5, 3_000), rarely(fc.constantFrom(0n, 7n, -3n), fc.constant(8n)))
      .map(([name, size, lease]) => putOp(name, "v".repeat(size), lease)),
    key.map((name) => deleteOp(name)),
    fc.tuple(key, fc.boolean()).map(([name, keysOnly]) => getOp(name, { keysOnly })),
  ),
  key.chain((name) => fc.constantFrom(deleteOp(name, `${name}z`), getOp(name, { countOnly: true }))),
);
const branch = (ops) =>
  fc.record({
    compare: fc.array(compare, { maxLength: 2 }),
    success: fc.array(ops, { minLength: 1, maxLength: 3 }),
    failure: fc.array(operation, { maxLength: 1 }),
  });
const request = branch(fc.oneof(operation, operation, branch(operation)));

const resolve = ({ compare, success, failure }, ...state) => ({
  compare: compare.map((make) => make(...state)),
  success: success.map((op) => ("type" in op ? op : { type: "txn", request: resolve(op, ...state) })),
  failure,
});

/** Removes what legitimately differs between the stores, and the classes of their records. */
function comparable(value) {
  if (Array.isArray(value)) return value.map(comparable);
  if (typeof value !== "object" || value === null) return value;
  if ("createRevision" in value) {
    const { key, createRevision, modRevision, version, lease } = value;
    return { key, value: value.value, createRevision, modRevision, version, lease };
  }
  const { header, ...fields } = value;
  const copy = Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, comparable(field)]));
  // The keyspace leaves it to the encoder to omit values.
  if (value.keysOnly) for (const kv of copy.kvs) kv.value = "";
  return header === undefined ? copy : { ...copy, revision: header.revision };
}

async function history(store, range, until) {
  const batches = [];
  for await (const batch of store.watch({ ...range, startRevision: 2, prevKv: true, without: [], progress: false })) {
    if (batches.push(comparable(batch)) && batch.revision >= until) break;
  }
  return batches;
}

test("routed writes have a member's responses and events", { skip: missing(POSTGRES) }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const server = await PostgresServer.start({ settings: { fsync: "off" } });
  stack.defer(() => server.stop());
  const seen = traffic(t);
  await using q = await open(server.connectionString);
  await using model = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
  using _keepAlive = setInterval(() => undefined, 1_000);
  const stores = [q.store, model];
  for (const store of stores) for (const id of [7n, -3n]) await store.grantLease(600, id, LIMIT);
  const last = { compare: [], success: KEYS.map((name) => putOp(name, "last")), failure: [] };
  let revision = 0;
  for (const drawn of [...(await fc.sample(request, { numRuns: 500, seed: 1 })), last]) {
    const { kvs, header } = await model.range(getOp("task/", prefixRange("task/")).request, LIMIT);
    const txn = resolve(drawn, new Map(kvs.map((kv) => [kv.key, kv])), header.revision);
    const [actual, expected] = await Promise.all(
      stores.map((store) => store.txn(txn, LIMIT).then(comparable, ({ code }) => code)),
    );
    assert.deepEqual({ txn, outcome: actual }, { txn, outcome: expected });
    revision = expected.revision;
  }
  const calls = (name) =>
    seen.statements.filter((text) => text.startsWith("CALL") && text.includes(`.${name}(`)).length;
  const counts = ["write_flat", "write_routed", "write", "write_small"].map(calls);
  assert.ok(counts[0] > 100 && counts[1] > 100 && counts[2] + counts[3] === 0, String(counts));
  const ranges = KEYS.flatMap((name) =>
    ["", `${name}z`, "task/x//u", "\0"].map((rangeEnd) => ({ key: name, rangeEnd })),
  );
  for (const range of ranges.filter(({ key: name, rangeEnd }) => rangeEnd.length < 2 || rangeEnd > name)) {
    assert.deepEqual(await history(q.store, range, revision), await history(model, range, revision));
  }
});
