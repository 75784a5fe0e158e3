/** Clients of the latest release and current ones share a PostgreSQL store through an upgrade, and through its failures. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import * as current from "../../src/backends/postgres/index.ts";
import { schemaNamed } from "../../src/backends/postgres/sql/schema.ts";
import { migrationScript, SCHEMA_VERSION } from "../../src/backends/postgres/sql/script.ts";
import { LIMIT } from "../backends/postgres/clients.ts";
import { endBroadcasts, WITHIN } from "../backends/postgres/routing-support.ts";
import { eventually } from "../support/eventually.ts";
import { FaultProxy } from "../support/fault-proxy.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { importLatest, LATEST, missingHistory } from "./releases.ts";

const PATIENT = { ...LIMIT, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };
const TASKS_PER_PHASE = 4;

process.removeAllListeners("warning");

/** Instances that each submit tasks, wait for their results, and work. Each run of a task returns another result. */
class Fleet {
  readonly results = new Map();
  readonly runs = [];
  readonly instances = new Set();
  readonly #url;
  readonly #failures = [];
  #inFlight = 0;
  #resumed = Promise.resolve();

  constructor(url) {
    this.#url = url;
  }

  async join(library) {
    const q = await library.connect(this.#url, PATIENT);
    const type = q.tasks.define("order", () => this.runs[this.runs.push(randomUUID()) - 1], { attempts: 10 });
    const instance = { q, worker: type.start({ concurrency: 10 }), finished: 0, isRunning: true, callers: [] };
    const call = async () => {
      while (instance.isRunning) {
        await this.#resumed;
        this.#inFlight++;
        const id = randomUUID();
        // The ID makes it safe to repeat a submission whose outcome is unknown.
        const handle = await eventually("a task is submitted", () => type.submit(null, { id }), WITHIN);
        this.results.set(id, await handle.result(LIMIT));
        instance.finished++;
        this.#inFlight--;
      }
    };
    instance.callers = [call(), call()].map((calling) => calling.catch((error) => this.#failures.push(error)));
    this.instances.add(instance);
    return instance;
  }

  async leave(...instances) {
    for (const instance of instances) instance.isRunning = false;
    await Promise.all(instances.flatMap(({ callers }) => callers));
    for (const instance of instances) {
      await instance.worker.drain();
      await instance.q.close();
      this.instances.delete(instance);
    }
    assert.deepEqual(this.#failures, []);
  }

  async progress() {
    const goals = [...this.instances].map((instance) => [instance, instance.finished + TASKS_PER_PHASE]);
    const haveFinished = () =>
      assert.ok(this.#failures.length > 0 || goals.every(([{ finished }, goal]) => finished >= goal));
    await eventually("every instance gets results", haveFinished, WITHIN);
    assert.deepEqual(this.#failures, []);
  }

  /** Returns how many runs have not become a result. */
  async countRepeats() {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#resumed = promise;
    await eventually("all tasks have ended", () => assert.equal(this.#inFlight, 0), WITHIN);
    const repeats = this.runs.length - this.results.size;
    resolve();
    return repeats;
  }

  async [Symbol.asyncDispose]() {
    for (const instance of this.instances) instance.isRunning = false;
    await Promise.all([...this.instances].map(({ q }) => q.close()));
  }
}

describe(`beside clients of ${LATEST}`, { skip: missing(POSTGRES) || missingHistory(LATEST) }, () => {
  let released, server;
  const servers = [];
  before(async () => {
    released = await importLatest("./postgres");
    // The WAL writer sleeps, so a crash loses what no commit has flushed.
    server = await PostgresServer.start({ settings: { wal_writer_delay: "10s" } });
    servers.push(server);
  });
  after(() => Promise.all(servers.map((each) => each.stop())));

  test("no task is lost or repeated in an upgrade, a loss of listeners, crashes, promotions and a rollback", async () => {
    using address = await FaultProxy.start(server.port);
    const url = `postgres://quorate@127.0.0.1:${address.port}/postgres`;
    await using fleet = new Fleet(url);
    const endListeners = () =>
      server.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'LISTEN%'");
    const crash = async () => {
      await server.kill();
      await server.restart();
    };
    const promote = async () => {
      const standby = await server.startStandby("s");
      servers.push(standby);
      await server.configure("synchronous_standby_names", "s");
      // The setting takes effect once the checkpointer has read it.
      await server.query("CHECKPOINT");
      await fleet.progress();
      await server.kill();
      server = standby;
      await server.promote();
      // Saves waiting for the sessions that the promotion has ended.
      await server.query("UPDATE quorate.lease SET ttl_seconds = 0, expires = now() WHERE ttl_seconds = 120");
      address.serverPort = server.port;
    };
    let repeats = 0;
    const survives = async (event) => {
      await fleet.progress();
      await event();
      await fleet.progress();
      // A promotion ends every session, which interrupts the running tasks. Each caller has at most one.
      const allowed = event === promote ? 2 * fleet.instances.size : 0;
      const total = await fleet.countRepeats();
      assert.ok(total - repeats <= allowed, `${total - repeats} tasks ran twice in ${event.name}`);
      repeats = total;
    };

    const old = [await fleet.join(released), await fleet.join(released)];
    const clients = [];
    const version = async () => (await server.query("SELECT version FROM quorate.meta"))[0].version;
    const releasedVersion = await version();
    await survives(async function crashInUpgrade() {
      const upgrading = server.query(`BEGIN; ${migrationScript(schemaNamed("quorate"))} SELECT pg_sleep(600)`);
      const interrupted = assert.rejects(upgrading);
      const sleeping = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE 'BEGIN; -- Creates%'";
      await eventually(
        "only the commit is left",
        async () => assert.equal((await server.query(sleeping)).length, 1),
        WITHIN,
      );
      await crash();
      await interrupted;
      assert.equal(await version(), releasedVersion);
    });
    await survives(async function upgrade() {
      for (let n = 0; n < 4; n++) clients.push((await fleet.join(current)).q);
      assert.equal(await version(), SCHEMA_VERSION);
    });
    for (const event of [endListeners, crash, promote]) await survives(event);

    await fleet.leave(...old);
    for (const event of [endListeners, crash, crash, promote, () => fleet.join(released)]) {
      await endBroadcasts(server, clients);
      await eventually(
        "all have registered",
        () => assert.ok(clients.every((q) => q.store.routing.carriesEvents)),
        WITHIN,
      );
      await survives(event);
    }
    await survives(() => fleet.leave(...[...fleet.instances].slice(0, clients.length)));

    await fleet.leave(...fleet.instances);
    await using reader = await released.connect(url, PATIENT);
    const stored = [...fleet.results.keys()].map((id) => reader.tasks.type("order").handle(id).result(LIMIT));
    assert.deepEqual(await Promise.all(stored), [...fleet.results.values()]);
  });
});
