/** Moves an application through every kind of store, with kills on the way and a forgotten worker on each sealed source. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect, saga, start } from "../../../src/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { HOUR_MS, until, untilHanging, untilSuspended, WAIT } from "../../upgrades/scenarios/scenario.ts";
import { kill, moving, pad, quorate } from "./support.ts";

const codec = encrypted({ keys: [{ id: "k", secret: new Uint8Array(32).fill(7) }] });
const effects: string[] = [];
const record = (effect) => void effects.push(effect);

function define(q) {
  const payout = q.tasks.define(
    "payout",
    (name) => {
      record(name);
      return `paid ${name}`;
    },
    { codec },
  );
  const child = q.tasks.define("child", async (round, task) => {
    await task.step("begin", () => record(`child ${round}`));
    return await task.receive("go");
  });
  const parent = q.tasks.define("parent", async (round, task) => {
    await task.step("begin", () => record(`parent ${round}`));
    return await task.call("child", child, round);
  });
  const sleeper = q.tasks.define("sleeper", async (round, task) => {
    await task.step("begin", () => record(`asleep ${round}`));
    await task.sleep("nap", 3_000);
    await task.step("end", () => record(`awake ${round}`));
  });
  return { payout, child, parent, sleeper };
}

const booking = (round, second) =>
  saga()
    .step("first", { run: () => record(`saga ${round}`), compensate: () => undefined })
    .step("second", { run: second, timeoutMs: HOUR_MS });

/** Leaves finished, cancelled, waiting and interrupted work. */
async function begin(q, { payout, parent, sleeper }, round) {
  await (await payout.submit(`done ${round}`, { id: `done-${round}` })).result(WAIT);
  await (await payout.submit("cancelled", { id: `cancelled-${round}`, delayMs: HOUR_MS })).cancel();
  await payout.submit(`delayed ${round}`, { id: `delayed-${round}`, delayMs: HOUR_MS });
  const unique = await payout.submit(`unique ${round}`, { unique: { key: "u", until: "finished" }, delayMs: HOUR_MS });
  await untilSuspended(await parent.submit(round, { id: `p${round}` }));
  await q.schedules.put(`s${round}`, { everyMs: 1_000, task: `report${round}` });
  await q.topic("events").publish(`event ${round}`);
  await replica(q, "shop").counter("sold").add(1);
  await untilHanging((hang) => q.sagas.define(`b${round}`, booking(round, hang)).start(null, { id: "s" }));
  await sleeper.submit(round, { id: `s${round}` });
  await until("the workflow sleeps", () => assert.ok(effects.includes(`asleep ${round}`)));
  return unique.id;
}

async function complete(q, { payout, child, parent, sleeper }, round, uniqueId) {
  assert.equal(await (await payout.submit("again", { id: `done-${round}` })).result(WAIT), `paid done ${round}`);
  const { lease } = await q.kv.get(`task/payout//t/done-${round}`);
  assert.ok((await q.store.leaseState(lease, false)).ttlSeconds > 0, "retention continues");
  assert.equal((await payout.handle(`cancelled-${round}`).status()).state, "cancelled");
  assert.equal((await payout.submit("twice", { unique: { key: "u", until: "finished" } })).id, uniqueId);
  for (const id of [uniqueId, `delayed-${round}`]) {
    await payout.handle(id).reschedule({ delayMs: 0 });
    await payout.handle(id).result(WAIT);
  }
  for await (const { id, state } of child.list()) if (state !== "done") await child.handle(id).send("go", "gone");
  assert.equal(await parent.handle(`p${round}`).result(WAIT), "gone");
  await sleeper.handle(`s${round}`).result(WAIT);
  const stop = new AbortController();
  const scheduler = q.schedules.run({ signal: stop.signal });
  await until("the schedule fires", async () => assert.ok(await q.kv.count({ prefix: `task/report${round}//t/` })));
  stop.abort();
  await scheduler;
  const consumer = q
    .topic("events")
    .group("billing")
    .process(({ value }) => record(value));
  await until("the event arrives", () => assert.ok(effects.includes(`event ${round}`)));
  await consumer.drain();
  await using definition = q.sagas.define(
    `b${round}`,
    booking(round, () => record(`resumed ${round}`)),
  );
  await definition.handle("s").result(WAIT);
}

/** Keeps opening a sealed store and working there. Disposing it checks that it was refused every time. */
function forgottenWorker(open) {
  const stop = new AbortController();
  const attempt = async () => {
    await using q = await open();
    q.tasks.define("padding", () => record("forgotten")).start();
    await q.kv.put("forgotten", "write");
  };
  const running = (async () => {
    for (; !stop.signal.aborted; await sleep(1_000)) await assert.rejects(attempt, /sealed|in use/);
    await assert.rejects(attempt, /sealed/);
  })();
  return {
    [Symbol.asyncDispose]() {
      stop.abort();
      return running;
    },
  };
}

test("an application moves from a directory to PostgreSQL, a cluster and a new directory", {
  skip: missing(POSTGRES),
}, async (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-moving-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const cluster = await ClusterUnderTest.start();
  t.after(() => cluster.stop());
  const options = { timeoutMs: 60_000 };
  const directory = (name) => ({ at: join(root, name), open: () => start({ dataDir: join(root, name), ...options }) });
  const stores = [
    directory("first"),
    { at: server.connectionString, open: () => connectPostgres(server.connectionString, options) },
    { at: cluster.endpoints.join(), open: () => connect(cluster.endpoints, options) },
    directory("last"),
  ];
  await using site = await directory("site").open();
  let token = 0;
  let left: unknown;

  for (const [round, store] of stores.entries()) {
    const next = stores[round + 1];
    {
      await using q = await store.open();
      const types = define(q);
      const workers = Object.values(types).map((type) => type.start());
      await using held = await q.lock("ledger").acquire();
      assert.ok(held.fence > token, "fencing tokens rise");
      token = held.fence;
      await (round === 0 ? pad(q) : complete(q, types, round - 1, left));
      assert.equal(await q.kv.count({ prefix: "task/padding//t/" }), 1_500);
      {
        await using link = replica(site, "shop").sync(q);
        await link.caughtUp(WAIT);
        assert.equal(await replica(site, "shop").counter("sold").get(), BigInt(round));
      }
      if (next !== undefined) left = await begin(q, types, round);
      await Promise.all(workers.map((worker) => worker.drain()));
    }
    if (next === undefined) break;

    const command = moving(store.at, next.at);
    const killAt = async (phase) => {
      const { signal, stderr } = await quorate(command, phase, kill);
      assert.equal(signal, "SIGKILL", stderr);
    };
    await killAt("reading the source");
    const isSealed = store !== stores[2];
    await using _forgotten = isSealed ? forgottenWorker(store.open) : null;
    await killAt("copying");
    await killAt("verifying");
    if (next === stores[3]) await assert.rejects(next.open, { code: "DATA_DIR" });
    const { code, stdout, stderr } = await quorate(command);
    assert.equal(code, 0, stderr);
    assert.match(stdout, isSealed ? /^moved and verified.*is sealed/s : /stop its members now/);
    if (isSealed) assert.match((await quorate(command)).stdout, /^already moved/);
  }

  const kinds = ["done", "delayed", "unique", "parent", "child", "asleep", "awake", "event", "saga", "resumed"];
  assert.deepEqual(effects.toSorted(), kinds.flatMap((kind) => [0, 1, 2].map((round) => `${kind} ${round}`)).sort());
});
