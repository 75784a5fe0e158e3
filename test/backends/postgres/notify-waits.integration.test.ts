/** The warning about other sessions' NOTIFY. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { NotifyWaits } from "../../../src/backends/postgres/connection/notify-waits.ts";
import { Connection } from "../../../src/backends/postgres/connection/pg.ts";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { open, warningsWith } from "./clients.ts";

/** Makes writes of these durations on a simulated clock. `waits` says whether each sample finds a notifier. */
async function simulate(durations: number[], waits: (sample: number) => boolean, readMs = 0) {
  using warnings = warningsWith("QUORATE_NOTIFY_WAIT");
  let [now, samples] = [0, 0];
  const timers = new Set<{ at: number; run: () => void }>();
  const clock = {
    now: () => now,
    wallClock: () => now,
    after(ms, run) {
      const timer = { at: now + ms, run };
      timers.add(timer);
      return { cancel: () => void timers.delete(timer) };
    },
  };
  const pool = { use: async () => (waits(samples++) ? [["process 1"]] : []) };
  const subject = new NotifyWaits(pool as never, schemaNamed("quorate"), clock as never);
  subject.onResponse(now - readMs);
  for (const ms of durations) {
    now += ms;
    for (const timer of timers) if (timer.at <= now && timers.delete(timer)) timer.run();
    subject.onWrite(now - ms);
    await setImmediate();
  }
  return { samples, warnings: warnings.messages.length };
}

test("fast writes and occasional slow ones cause no request", async () => {
  const durations = Array.from({ length: 200 }, (_, at) => (at % 10 < 4 ? 5_000 : 99));
  assert.deepEqual(await simulate(durations, () => true), { samples: 0, warnings: 0 });
});

test("a distant server causes no request, unless its writes are much slower than its reads", async () => {
  assert.deepEqual(await simulate(Array(99).fill(320), () => true, 300), { samples: 0, warnings: 0 });
  assert.deepEqual(await simulate(Array(99).fill(500), () => true, 300), { samples: 3, warnings: 1 });
});

test("an occasional wait is not blamed, and checks and warnings are rare", async () => {
  assert.deepEqual(await simulate(Array(120).fill(1_000), (at) => at % 5 < 2), { samples: 10, warnings: 0 });
  assert.deepEqual(await simulate(Array(700).fill(1_000), () => true), { samples: 6, warnings: 2 });
});

describe("beside a slow notifying commit in another database", { skip: missing(POSTGRES) }, () => {
  const until = (check) => eventually(String(check), check, { withinMs: 60_000 });
  let server: PostgresServer;
  before(async () => {
    server = await PostgresServer.start();
    await server.query("CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app");
  });
  after(() => server?.stop());

  test("only the store that waits for it warns", async (t) => {
    using warnings = warningsWith("QUORATE_NOTIFY_WAIT");
    const query = t.mock.method(Connection.prototype, "query");
    const url = server.connectionString.replace("quorate", "app");
    const options = { maxConnections: 8, eagerConnections: true };
    await using stalled = await open(url, { ...options, schema: "stalled" });
    await using locked = await open(url, { ...options, schema: "locked" });
    const { writeLock } = schemaNamed("locked");
    const holder = server.pool({ idleTimeoutMillis: 0 });
    const neighbour = server.pool({ connectionString: server.connectionString.replace(/postgres$/, "template1") });
    t.after(() => void Promise.all([holder.end(), neighbour.end()]));
    await holder.query("SELECT pg_advisory_lock($1)", [writeLock]);
    await server.configure("synchronous_standby_names", "absent");
    // The setting takes effect once the checkpointer has read it.
    await server.query("CHECKPOINT");
    const notifying = neighbour.query("CREATE TABLE orders (); NOTIFY changed");
    const committing = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND datname = 'template1'";
    await until(async () => assert.equal((await server.query(committing)).length, 1));

    let isRunning = true;
    t.after(() => void (isRunning = false));
    const writers = [stalled, stalled, stalled, locked, locked, locked].map(async (q) => {
      for (;;) {
        await q.kv.put("key", "value").catch((error) => assert.equal(error.code, "OUTCOME_UNKNOWN"));
        if (!isRunning) return;
      }
    });
    const samples = () =>
      query.mock.calls.filter(
        ({ arguments: [text, values] }) => text.includes("pg_locks") && values?.[0] === writeLock,
      );
    await until(() => assert.ok(warnings.messages.length > 0 && samples().length >= 3));
    assert.deepEqual((await Promise.all(samples().map(({ result }) => Promise.resolve(result)))).flat(), []);
    isRunning = false;
    await server.configure("synchronous_standby_names", "");
    await holder.query("SELECT pg_advisory_unlock_all()");
    await Promise.all([notifying, ...writers]);
    assert.equal(warnings.messages.length, 1);
    assert.match(warnings.messages[0], /database 'template1'.*CALL "stalled"\.set_notify\(false\)/);
  });
});
