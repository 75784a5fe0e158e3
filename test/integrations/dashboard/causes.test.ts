/** What the audit log and the dashboard say about the cause of a failure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { operationTimeout, outcomeUnknown, requestAborted } from "../../../src/client/context/errors.ts";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { getOverview } from "../../../src/dashboard/server/routes/overview.ts";
import { listTransactions } from "../../../src/dashboard/server/routes/transactions.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { errorFromResponse } from "../../../src/transactions/http/wire.ts";
import { addClient } from "../../jobs/program.ts";

const noop = async () => undefined;
const respond = (fields) => () => Promise.reject(errorFromResponse("west: call", 422, { code: "REFUSED", ...fields }));
const readOnly = respond({ message: "Failed query", databaseError: "the database is read-only" });
const hang = ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

function scenario(title, run) {
  test(title, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new MemoryWorld();
    const [{ q, sleep }, viewer] = [addClient(world), addClient(world)];
    const { store } = viewer.q;
    store.clusterStatus = async () => ({ leader: "a", members: [{ id: "a", error: null, status: { errors: [] } }] });
    const context = { q: viewer.q, call: { signal: new AbortController().signal, timeoutMs: 10_000 } };
    const west = {
      name: "west",
      onWrite: noop,
      onCommit: noop,
      commit: noop,
      abort: noop,
      inDoubt: async () => [],
      status: async () => "unknown",
      begin: async (_, call) => ({
        handle: { write: () => west.onWrite(call) },
        prepare: async () => "yes",
        commitAlone: (options) => west.onCommit(options),
        rollback: noop,
      }),
    };
    const write = (options, onError) =>
      q.transaction((tx) => tx.on(west).write().catch(onError), { timeoutMs: 5_000, ...options }).catch(noop);
    const traffic = async (ms, onError) => {
      for (const end = store.clock.now() + ms; store.clock.now() < end; await sleep(1_000)) await write({}, onError);
    };
    const flushed = (read) => () => sleep(2_100).then(read);
    const findings = flushed(async () =>
      (await getOverview.run({ attention: true }, context)).flatMap((check) => check.findings),
    );
    const row = flushed(async () => (await listTransactions.run({ outcomes: true }, context)).outcomes.participants[0]);
    const entries = flushed(async () =>
      (await Array.fromAsync(q.kv.range({ prefix: "txn/audit/" }))).flatMap((entry) => entry.json()),
    );
    await world.runUntil(run({ sleep, store, west, write, traffic, findings, row, entries }));
  });
}

for (const [title, onError] of Object.entries({ "aborts the transaction": undefined, "is caught": noop })) {
  scenario(`a database's error that ${title} is its service's incident`, async ({ west, traffic, findings, row }) => {
    west.onWrite = readOnly;
    await traffic(18_000, onError);
    const [{ problem, cause }] = await findings();
    assert.deepEqual([problem, cause], ["has failed its last 18 transactions", "the database is read-only"]);
    assert.partialDeepStrictEqual(await row(), { committed: onError ? 18 : 0, failures: 18, refusals: 0 });
    west.onWrite = noop;
    await traffic(1);
    assert.deepEqual(await findings(), []);
  });

  scenario(`a refusal that ${title} is shown, and is no incident`, async ({ west, traffic, findings, row }) => {
    let count = 0;
    west.onWrite = () => respond({ message: `no money ${++count}` })();
    await traffic(18_000, onError);
    assert.deepEqual(await findings(), []);
    assert.partialDeepStrictEqual(await row(), { failures: 0, refusals: 18, lastRefusal: { text: "no money 18" } });
  });
}

scenario("a conflict is no refusal", async ({ west, write, row }) => {
  west.onWrite = respond({ code: "CONFLICT" });
  await write();
  assert.partialDeepStrictEqual(await row(), { failures: 0, refusals: 0, lastRefusal: null });
});

scenario("a batch of the audit log has one shortened text for each participant", async ({ west, write, entries }) => {
  west.onWrite = respond({ message: "x".repeat(1_000) });
  for (let n = 0; n < 3; n++) await write({}, noop);
  assert.deepEqual(
    (await entries()).map(({ refused }) => refused.west),
    ["", "", `${"x".repeat(199)}…`],
  );
});

const timeout = operationTimeout("renewal", 1);
for (const reason of [
  new Error("the partition moves"),
  "the partition moves",
  new QuorateError("SESSION_LOST", GrpcStatus.aborted, "the partition moves", { cause: timeout }),
]) {
  scenario(`a cancellation by ${reason.constructor.name} has its reason, and blames nobody`, async (given) => {
    const { sleep, west, write, entries } = given;
    const cancelled = () => {
      const stop = new AbortController();
      return Promise.all([write({ signal: stop.signal }), sleep(500).then(() => stop.abort(reason))]);
    };
    west.onCommit = (call) => hang(call).catch((cause) => Promise.reject(outcomeUnknown("no response", cause)));
    await cancelled();
    west.onWrite = hang;
    await cancelled();
    assert.deepEqual(
      (await entries()).map(({ note, failed, refused }) => [note, failed ?? refused]),
      [
        ["the caller cancelled the commit, which may have succeeded: the partition moves", undefined],
        ["the caller cancelled the transaction: the partition moves", undefined],
      ],
    );
  });
}

scenario("an incident has no advice for programmers, and keeps the time at which it was first seen", async (given) => {
  const { store, west, traffic, findings } = given;
  west.onWrite = hang;
  await traffic(20_000);
  const [{ cause, firstSeenAt }] = await findings();
  assert.equal(cause, "timed out after 5000 ms");
  assert.ok(store.clock.wallClock() - firstSeenAt < 1_000);
  await traffic(1);
  const { txn } = store;
  store.txn = () => Promise.reject(timeout);
  assert.deepEqual(await findings(), []);
  store.txn = txn;
  assert.equal((await findings())[0].firstSeenAt, firstSeenAt);
  west.onWrite = noop;
  await traffic(1);
  assert.deepEqual(await findings(), []);
  west.onWrite = hang;
  await traffic(20_000);
  assert.ok((await findings())[0].firstSeenAt > firstSeenAt + 20_000);
});

test("a request that the store does not answer says so", async (t) => {
  const { q } = addClient(new MemoryWorld());
  const reading = Promise.withResolvers();
  let hangs = true;
  t.mock.method(q.kv, "get", async (key, call) => {
    if (key === "quorate-dashboard-probe") return null;
    if (!hangs) throw timeout;
    reading.resolve();
    return await hang(call).catch((reason) => Promise.reject(requestAborted("range", reason)));
  });
  const dashboard = createDashboard({ client: q });
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const ask = async () => {
    const init = { method: "POST", headers: { "content-type": "application/json" }, body: '{"key":"a","revision":0}' };
    return (await (await dashboard.fetch(new Request("http://localhost/api/getKey", init))).json()).error.message;
  };
  const asking = ask();
  await Promise.race([reading.promise, asking]);
  t.mock.timers.tick(10_000);
  assert.match(await asking, /^the store did not respond in 10 s: .* quorum$/);
  hangs = false;
  assert.equal(await ask(), "renewal: timed out after 1 ms");
});
