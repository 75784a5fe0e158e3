/** Reads that wait for the only connection share statements, and get what each would get alone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Connection } from "../../../src/backends/postgres/connection/pg.ts";
import { comparison, getOp, rangeRequest } from "../../../src/client/kv/requests.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { inBackground } from "../../../src/shared/arguments/background.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { open } from "./clients.ts";

const times = (length: number, make) => Array.from({ length }, (_, n) => make(n));

test("shared reads", { skip: missing(POSTGRES), timeout: 400_000 }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start({ settings: { fsync: "off" } }), (started) => started.stop());
  const q = stack.use(await open(server.connectionString, { maxConnections: 1 }));
  const { store } = q;
  const seen = { reads: 0, sharedBytes: 0, onShared: (): unknown => undefined };
  const query = Reflect.get(Connection.prototype, "query");
  t.mock.method(Connection.prototype, "query", async function (text, values, name) {
    const rows = await query.call(this, text, values, name);
    if (text.includes(".read(")) seen.reads++;
    if (/^quorate_read\d/.test(name)) {
      seen.sharedBytes += rows[0][0].length / 2;
      await seen.onShared();
    }
    return rows;
  });
  t.beforeEach(() => Object.assign(seen, { reads: 0, sharedBytes: 0, onShared: () => undefined }));
  const get = (key: string, fields = {}, options = {}) =>
    store.range(rangeRequest(key, fields), options).then(
      ({ kvs }) => kvs[0]?.value,
      ({ code }) => code,
    );
  const put = (key: string, value: string) => ({
    type: "put",
    request: { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false },
  });
  for (let n = 0; n < 11; n++)
    await store.txn({ compare: [], success: times(100, (at) => put(`k${1_000 + 100 * n + at}`, "v")), failure: [] });

  await t.test("results equal those of lone reads, also beyond the bounds", async () => {
    const variants = [
      {},
      { limit: 3 },
      { limit: 70 },
      { countOnly: true },
      { maxCount: 5 },
      { sortOrder: 2 },
      { revision: 11 },
      { minModRevision: 4 },
    ];
    const requests = ["k1005", "k1063", "k1064", "l"].flatMap((end) =>
      variants.map((fields, n) => ({
        compare: [comparison("k1000", { version: n % 2 })],
        success: [getOp("k", { rangeEnd: `${end}${n}`, ...fields })],
        failure: [getOp("k1001"), getOp("k", { rangeEnd: `${end}${n}`, ...fields })],
      })),
    );
    const together = await Promise.all(requests.map((request) => store.txn(request)));
    assert.ok(seen.reads <= 18, `${seen.reads} statements`);
    for (const [at, request] of requests.entries()) assert.deepEqual(together[at], await store.txn(request));
  });

  await t.test("a compacted or future revision fails only its read", async () => {
    await store.compact(5);
    const results = await Promise.all([0, 2, 0, 999, 0].map((revision) => get("k1000", { revision })));
    assert.deepEqual(results, ["v", "COMPACTED", "v", "FUTURE_REVISION", "v"]);
  });

  await t.test("a statement outlives the read that sent it, and a later read does not join it", async () => {
    const abort = new AbortController();
    const reads = [{}, { signal: abort.signal }, {}].map((options) => get("k1000", {}, options));
    let later: unknown;
    seen.onShared = () => {
      abort.abort();
      later = get("k1000");
      return reads[1];
    };
    assert.deepEqual([...(await Promise.all(reads)), await later, seen.reads], ["v", "ABORTED", "v", "v", 3]);
  });

  await t.test("a scrape of 100 types takes few statements", async () => {
    await using other = await open(server.connectionString);
    times(100, (n) => other.tasks.type(`t${n}`));
    assert.match(await createMonitor(other).metrics(), /quorate_task_ready\{[^}]*"t99"/);
    assert.ok(seen.reads <= 12, `${seen.reads} statements`);
  });

  await t.test("callers overtake background reads, which still get every fourth statement", async () => {
    let order = "";
    const alone = { rangeEnd: "k1001", minModRevision: 1 };
    await Promise.all([
      ...times(6, () => get("k", alone, inBackground({})).then(() => (order += "b"))),
      ...times(9, () => get("k", alone).then(() => (order += "c"))),
    ]);
    assert.match(order, /^b?c{2,3}bc{2,3}bc[bc]*bb$/);
  });

  await t.test("a large value is not sent in a shared response", async () => {
    const large = "x".repeat(200_000);
    await store.put(put("large", large).request);
    assert.deepEqual(await Promise.all(["k1000", "large", "k1000"].map((key) => get(key))), ["v", large, "v"]);
    assert.ok(seen.sharedBytes > 0 && seen.sharedBytes < 100, `${seen.sharedBytes} bytes`);
  });
});
