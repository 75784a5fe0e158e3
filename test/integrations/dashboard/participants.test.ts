import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { getOverview } from "../../../src/dashboard/server/routes/overview.ts";
import { listServices } from "../../../src/dashboard/server/routes/services.ts";
import { listTransactions } from "../../../src/dashboard/server/routes/transactions.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { auditKeyAt } from "../../../src/transactions/coordinator/records.ts";
import { conflict } from "../../../src/transactions/errors.ts";
import { unavailable } from "../../../src/transactions/http/errors.ts";
import { addClient, countKeysRead } from "../../jobs/program.ts";

const noop = async () => undefined;
const fail = (error) => () => Promise.reject(error);
const down = fail(unavailable("west", "connection refused"));
const hang = ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

/** A test replaces `onBegin`, `onWrite` or `onPrepare` to cause a fault. */
function participant(name) {
  const self = {
    name,
    onBegin: noop,
    onWrite: noop,
    onPrepare: noop,
    commit: noop,
    abort: noop,
    inDoubt: async () => [],
    status: async () => "unknown",
    begin: async (_, call) => {
      await self.onBegin(call);
      const prepare = (options) => self.onPrepare(options).then(() => "yes");
      return { handle: { write: () => self.onWrite(call) }, prepare, commitAlone: noop, rollback: noop };
    },
  };
  return self;
}

function scenario(title, run) {
  test(title, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new MemoryWorld();
    const [{ q, sleep }, viewer] = [addClient(world), addClient(world)];
    const { store } = viewer.q;
    const members = ["a", "b", "c"].map((id) => ({ id, name: id, error: null, status: { errors: [] } }));
    store.clusterStatus = async () => ({ leader: "a", members });
    const context = { q: viewer.q, call: { signal: new AbortController().signal, timeoutMs: 10_000 } };
    const [east, west] = [participant("east"), participant("west")];
    const transfer = async (tx) => {
      await tx.on(east).write();
      await tx.on(west).write();
    };
    /** Runs one transaction after another. */
    const traffic = async (ms, { work = transfer, restMs = 1_000 } = {}) => {
      for (const end = store.clock.now() + ms; store.clock.now() < end; await sleep(restMs))
        await q.transaction(work, { timeoutMs: 5_000 }).catch(noop);
    };
    const report = async () => {
      await sleep(1_100);
      return (await getOverview.run({ attention: true }, context))
        .flatMap(({ findings }) => findings.map(({ subject, problem }) => `${subject} ${problem}`))
        .join("\n");
    };
    const outcomes = async () => (await listTransactions.run({ outcomes: true }, context)).outcomes;
    /** Writes a key of the audit log as a process whose clock is ahead by `skewMs`. */
    let written = 0;
    const log = (entries, skewMs = 0) => {
      const at = store.clock.wallClock() + skewMs;
      const entry = {
        name: "t",
        at,
        by: "coordinator",
        votes: { west: "no" },
        tookMs: 1,
        note: "",
        outcome: "aborted",
      };
      return q.kv.put(`${auditKeyAt(at)}-${written++}`, JSON.stringify(entries.map((own) => ({ ...entry, ...own }))));
    };
    await world.runUntil(run({ t, q, sleep, store, members, context, east, west, traffic, report, outcomes, log }));
  });
}

for (const [fault, methods] of Object.entries({
  "does not respond": { onWrite: hang },
  "is unavailable": { onWrite: down },
  "cannot begin": { onBegin: fail(new Error("ECONNREFUSED")) },
  "does not vote": { onPrepare: hang },
})) {
  scenario(`a participant that ${fault} is named until it works`, async ({ west, traffic, report, outcomes }) => {
    await traffic(3_000);
    Object.assign(west, methods);
    await traffic(8_000);
    assert.equal(await report(), "");
    await traffic(9_000);
    assert.match(await report(), /^Participant west has failed its last \d+ transactions$/);
    const { committed, aborted, unattributed, participants, buckets } = await outcomes();
    assert.deepEqual(
      participants.map(({ name, failures }) => [name, failures]),
      [
        ["west", aborted],
        ["east", 0],
      ],
    );
    assert.deepEqual(
      [committed, unattributed, buckets.reduce((sum, bucket) => sum + bucket.aborted, 0)],
      [3, 0, aborted],
    );
    Object.assign(west, { onBegin: noop, onWrite: noop, onPrepare: noop });
    await traffic(1);
    assert.equal(await report(), "");
  });
}

for (const [cause, arrange] of Object.entries({
  conflicts: ({ west }) => void (west.onPrepare = fail(conflict("a key has changed"))),
  "refusals by a service": ({ west }) =>
    void (west.onWrite = fail(new QuorateError("REFUSED", GrpcStatus.aborted, "no"))),
  "errors of the callback":
    ({ west }) =>
    (tx) =>
      tx.on(west).write().then(down),
  "timeouts of a slow callback": ({ west, sleep }) => {
    west.onWrite = () => sleep(200);
    return (tx) => sleep(4_900).then(() => tx.on(west).write());
  },
})) {
  scenario(`${cause} are counted, and name no participant`, async (given) => {
    await given.traffic(30_000, { work: arrange(given) });
    assert.equal(await given.report(), "");
    const { aborted, unattributed } = await given.outcomes();
    assert.ok(aborted >= 5);
    assert.equal(unattributed, aborted);
  });
}

scenario("at a low rate, the third failure makes an incident", async ({ west, traffic, report }) => {
  west.onWrite = down;
  await traffic(30_000, { restMs: 20_000 });
  assert.equal(await report(), "");
  await traffic(1);
  assert.match(await report(), /^Participant west has failed its last 3 /);
});

scenario("one failed instance among healthy ones is no incident", async ({ west, traffic, report, outcomes }) => {
  let calls = 0;
  west.onWrite = (call) => (calls++ % 3 === 0 ? noop() : hang(call));
  for (let n = 0; n < 9; n++) {
    await traffic(1);
    assert.equal(await report(), "");
  }
  assert.partialDeepStrictEqual((await outcomes()).participants[0], {
    name: "west",
    committed: 3,
    failures: 6,
    consecutive: 2,
  });
});

scenario("a missing service is shown for a time, and is an incident only while it fails", async (given) => {
  const { t, q, sleep, store, context, west, traffic, report } = given;
  const vanished = async (input = {}, from = context) => (await listServices.run(input, from)).missing;
  const instance = await q.services.register({ service: "west", address: "127.0.0.1", port: 1 });
  assert.deepEqual(await vanished(), []);
  const seenAt = store.clock.wallClock();
  await instance[Symbol.asyncDispose]();
  assert.equal(await report(), "");
  const [{ name, lastSeenAt }] = await vanished();
  assert.ok(name === "west" && seenAt - lastSeenAt >= 0 && seenAt - lastSeenAt < 1_000);
  assert.deepEqual([await vanished({ prefix: "e" }), await vanished({}, { ...context, q })], [[], []]);
  west.onWrite = down;
  await traffic(3_000);
  assert.match(
    await report(),
    /^Participant west has failed its last 3 transactions, and the service west has no instance/,
  );
  await sleep(60_000);
  assert.equal(await report(), "");
  const later = store.clock.wallClock() + 900_000;
  t.mock.method(store.clock, "wallClock", () => later);
  assert.deepEqual(await vanished(), []);
});

scenario("entries of 0.8 are counted, and foreign values are skipped", async ({ q, store, log, outcomes }) => {
  await log([{}, { outcome: "committed" }, { outcome: "unknown" }, { by: "recovery", tookMs: null }]);
  await log([{ outcome: "other" }, { failed: [7, "x".repeat(61)], votes: null }]);
  for (const value of ["{", "[null]"]) await q.kv.put(`${auditKeyAt(store.clock.wallClock())}-${value}`, value);
  const { participants, ...counts } = await outcomes();
  assert.partialDeepStrictEqual(counts, { committed: 1, aborted: 2, unknown: 1, unattributed: 1, participantCount: 1 });
  assert.equal(participants[0].failures, 0);
});

for (const skewMs of [-200_000, 200_000]) {
  scenario(
    `a clock that differs by ${skewMs} ms neither hides nor prolongs an incident`,
    async ({ sleep, log, report }) => {
      await report();
      for (let n = 0; n < 6; n++) {
        await log([{ failed: ["west"] }], skewMs);
        await sleep(3_000);
        await report();
      }
      assert.match(await report(), /^Participant west/);
      await log([{ outcome: "committed" }]);
      assert.equal(await report(), "");
    },
  );
}

scenario("a busy log is read in part and only once, and still shows what lasts", async (given) => {
  const { sleep, store, log, outcomes } = given;
  const cost = countKeysRead(store);
  const busy = async () => {
    for (let n = 0; n < 8; n++) await log([{ failed: ["west"], note: "x".repeat(500_000) }]).then(() => sleep(1_000));
  };
  await busy();
  const first = await outcomes();
  assert.ok(first.aborted === 4 && first.coveredMs < 6_000 && !first.participants[0].isFailing);
  await busy();
  await busy();
  const { isFailing, lastFailure } = (await outcomes()).participants[0];
  assert.deepEqual([isFailing, lastFailure.error.length], [true, 200]);
  for (let n = 0; n < 4; n++) await sleep(1_000).then(outcomes);
  cost.keys = 0;
  await sleep(1_000);
  assert.equal((await outcomes()).aborted, 24);
  await outcomes();
  assert.equal(cost.keys, 24);
});

scenario("a lost quorum stays named while the members do not respond", async ({ store, members, report }) => {
  const healthy = store.clusterStatus;
  const silent = () => new Promise(() => undefined);
  const lost = members.map((member, index) => (index === 0 ? member : { ...member, status: null, error: "no reply" }));
  store.clusterStatus = async () => ({ leader: null, members: lost });
  const named = await report();
  assert.match(named, /^The cluster has no leader.*lost its quorum: 1 of 3 members respond\nMember b .*\nMember c /);
  store.clusterStatus = silent;
  assert.equal(await report(), named.replaceAll(/$/gm, " (as last reported, 6s ago)"));
  store.clusterStatus = healthy;
  assert.equal(await report(), "");
  store.clusterStatus = silent;
  assert.match(await report(), /^The cluster does not respond: it has lost its quorum, or [^\n]*$/);
});

scenario(
  "the overview has only what is used, and what the user may read",
  async ({ t, q, sleep, store, context, traffic }) => {
    const used = async () =>
      Object.entries(await getOverview.run({ usage: true }, context)).flatMap(([kind, section]) =>
        section ? [kind] : [],
      );
    await q.tasks.type("mail").submit(null);
    assert.deepEqual(await used(), []);
    assert.partialDeepStrictEqual(await getOverview.run({}, context), { taskTypes: 1, queues: 0 });
    await q.lock("billing", { label: "web-1" }).acquire();
    assert.deepEqual(await used(), ["locks"]);
    await q.election("auditor").campaign("web-2");
    await q.services.register({ service: "west", address: "127.0.0.1", port: 1 });
    void q.partitions("accounts", { count: 2 }).own(noop).catch(noop);
    await traffic(1);
    await sleep(3_000);
    assert.partialDeepStrictEqual(await getOverview.run({ usage: true }, context), {
      services: { count: 1, up: 1 },
      elections: { rows: [{ name: "auditor", holder: "web-2" }] },
      locks: { rows: [{ name: "billing", holder: "web-1" }] },
      partitions: { total: 2, unowned: 0 },
      transactions: { committed: 1 },
    });
    const denied = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "not this key");
    for (const method of ["range", "txn"]) t.mock.method(store, method, fail(denied));
    assert.deepEqual(await used(), []);
  },
);
