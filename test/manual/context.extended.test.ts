/** Runs the recipe for hooks on PostgreSQL, with the Sentry SDK and a local server that collects its events. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { buffer } from "node:stream/consumers";
import { after, describe, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { eventually } from "../support/eventually.ts";
import { fromNpm } from "../support/install.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { POINTS, startWorker } from "./context-fixture.ts";
import { RecipeProject } from "./recipe-project.ts";

const SENTRY = fromNpm("Sentry", ["@sentry/node@11.32.0", "pg@8.23.1", "@types/pg@8.23.1", "@types/node@26.6.13"]);
const WAIT = { withinMs: 20_000 };

/** Collects the error events of Sentry's envelopes. */
async function startCollector() {
  const events = [];
  const collect = async (request) => {
    const body = await buffer(request);
    const lines = String(request.headers["content-encoding"] === "gzip" ? gunzipSync(body) : body).split("\n");
    events.push(...lines.map((line) => JSON.parse(line || "{}")).filter(({ exception }) => exception));
  };
  const server = createServer((request, response) => void collect(request).then(() => response.end("{}")));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { events, server, dsn: `http://key@127.0.0.1:${server.address().port}/1` };
}

describe("the recipe for hooks", { skip: missing(POSTGRES) || missing(SENTRY) }, async () => {
  const project = new RecipeProject("docs/recipes/context.md", SENTRY);
  const [postgres, collector] = await Promise.all([PostgresServer.start(), startCollector()]);
  Object.assign(process.env, {
    DATABASE_URL: postgres.connectionString,
    SENTRY_DSN: collector.dsn,
    no_proxy: "127.0.0.1",
  });
  project.write("sentry.ts", 'export * from "@sentry/node";');
  const Sentry = await project.import("sentry.ts");
  const [recipe, orders] = await Promise.all([project.import("hooks.ts"), project.import("order.ts")]);
  const { pool, db } = recipe;
  const actions = new Map<string, () => Promise<unknown>>();
  const { q, order, start } = await startWorker(recipe, orders, (id) => actions.get(id)?.());
  after(async () => {
    await q.close();
    await Promise.all([pool.end(), Sentry.close()]);
    collector.server.close().closeAllConnections();
    await postgres.stop();
  });

  const submit = (id, tenant) => order.submit(5, { id, labels: { tenant } });
  const ledgerOf = async (id) => {
    const { rows } = await pool.query("SELECT * FROM ledger WHERE task = $1 ORDER BY cents DESC", [id]);
    return rows.map(({ tenant, cents }) => [tenant, cents]);
  };
  const eventsOf = async (id) => {
    await Sentry.flush();
    return collector.events
      .filter(({ tags }) => tags?.task === id)
      .map(({ tags, exception }) => [tags.tenant, tags.step, exception.values.at(-1).value]);
  };
  const charged = (handle) =>
    eventually("it is charged", async () => assert.equal((await handle.step("charge"))?.state, "done"), WAIT);
  const cancelled = (handle) => assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
  const isCleanup = (point) => point.startsWith("onCancel");

  /** Ships the order, or cancels it once it is charged if the point is in its cleanup. */
  async function drive(handle, point) {
    if (isCleanup(point)) await charged(handle).then(() => handle.cancel());
    else await handle.send("shipped", true, { id: "shipped" });
  }

  async function assertOnce(handle, point) {
    await (isCleanup(point) ? cancelled(handle) : handle.result());
    const expected = (isCleanup(point) ? [5, -5] : [5]).map((cents) => [point, cents]);
    assert.deepEqual(await ledgerOf(handle.id), expected);
  }

  test("it compiles", () => project.assertCompiles());

  test("it runs as shown, and reports its failed attempt", async () => {
    await project.assertPrints("main.ts", {});
    assert.deepEqual(await eventsOf("order-7"), [["acme", "charge", "a passing fault"]]);
  });

  test("after a crash at any statement, each step's SQL takes effect once", async (t) => {
    const worker = `import * as recipe from "./hooks.ts";
      import * as orders from "./order.ts";
      import { startWorker } from ${JSON.stringify(import.meta.resolve("./context-fixture.ts"))};
      (await startWorker(recipe, orders, (id) => new Promise(() => console.log(id)))).start();`;
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
    const child = spawn(process.execPath, [project.write("worker.ts", worker)], { env, stdio: ["ignore", "pipe", 2] });
    t.after(() => child.kill("SIGKILL"));
    const handles = await Promise.all(POINTS.map((point, at) => submit(`crash-${at}`, point)));
    const driving = Promise.all(POINTS.map((point, at) => drive(handles[at], point)));
    const reached = new Set();
    for await (const id of createInterface(child.stdout)) if (reached.add(id).size === POINTS.length) break;
    child.kill("SIGKILL");
    assert.equal(reached.size, POINTS.length);
    await driving;
    await using _worker = start();
    await Promise.all(POINTS.map((point, at) => assertOnce(handles[at], point)));
  });

  test("a repeated submission, message or cancellation at any statement repeats nothing", async () => {
    await using _worker = start();
    const repeated = new Set();
    const check = async (point, at) => {
      const id = `repeat-${at}`;
      actions.set(id, async () => {
        const again = await submit(id, "another");
        await (isCleanup(point) ? again.cancel() : drive(again, point));
        repeated.add(point);
      });
      const handle = await submit(id, point);
      await drive(handle, point);
      await assertOnce(handle, point);
      assert.deepEqual(await eventsOf(id), [[point, "charge", "a passing fault"]]);
    };
    await Promise.all(POINTS.map(check));
    assert.deepEqual(repeated, new Set(POINTS));
  });

  test("an order without a tenant is refunded", async () => {
    await using _worker = start();
    const handle = await order.submit(5, { id: "no-tenant" });
    await charged(handle).then(() => handle.cancel());
    await cancelled(handle);
    assert.deepEqual((await ledgerOf(handle.id)).flat(), [null, 5, null, -5]);
  });

  test("a cancellation at any statement leaves no charge, and is not reported", async () => {
    await using _worker = start();
    const check = async (point, at) => {
      const id = `cancel-${at}`;
      actions.set(id, () => order.handle(id).cancel());
      await cancelled(await submit(id, point));
      const amounts = (await ledgerOf(id)).map(([, cents]) => cents).join();
      assert.match(amounts, point.endsWith("after COMMIT") ? /^5,-5$/ : /^(5,-5)?$/, point);
      for (const [, , message] of await eventsOf(id)) assert.equal(message, "a passing fault", point);
    };
    await Promise.all(POINTS.filter((point) => !isCleanup(point)).map(check));
  });

  test("held workflows start no step and use no attempt, and can be released or cancelled", async () => {
    await using _worker = start();
    await pool.query("INSERT INTO held VALUES ('order', 'released'), ('order', 'stopped')");
    const [released, stopped] = await Promise.all(["released", "stopped"].map((id) => submit(id, "acme")));
    await released.send("shipped");
    for (const handle of [released, stopped]) {
      const isHeld = async () => {
        const { stage, attempts, waitingFor } = await handle.status({ details: true });
        assert.deepEqual([stage, attempts, waitingFor?.[0].name], ["suspended", 0, "charge"]);
      };
      await eventually("it is held", isHeld, WAIT);
    }
    await stopped.cancel();
    await cancelled(stopped);
    assert.deepEqual([await ledgerOf("released"), await eventsOf("released"), await eventsOf("stopped")], [[], [], []]);
    await pool.query("DELETE FROM held");
    await assertOnce(released, "acme");
    assert.deepEqual(await eventsOf("released"), [["acme", "charge", "a passing fault"]]);
  });

  test("a failed COMMIT and a failed task are reported, and a step that has timed out writes nothing", async () => {
    const [resumed, late] = [Promise.withResolvers<void>(), Promise.withResolvers<unknown>()];
    const type = q.tasks.define(
      "faulty",
      async (_, task) => {
        const ignoresSignal = async () => {
          await resumed.promise;
          late.resolve(db().query("INSERT INTO ledger VALUES ('acme', 'faulty', 1)"));
        };
        await task.step("late", ignoresSignal, { attempts: 1, timeoutMs: 5_000 }).catch(() => undefined);
        const swallowsError = () => db().query("SELECT 1 / 0").then(null, String);
        await task.step("swallow", swallowsError, { attempts: 1 }).catch(({ message }) => {
          throw new Error(`the handler got: ${message}`);
        });
      },
      { attempts: 1 },
    );
    await using _worker = type.start().on("failed", () => undefined);
    await assert.rejects((await type.submit(null, { id: "faulty" })).result(), /an SQL error caused a rollback/);
    resumed.resolve();
    await assert.rejects(late.promise, /closed/);
    assert.deepEqual(
      new Set((await eventsOf("faulty")).map(([, step]) => step)),
      new Set(["late", "swallow", undefined]),
    );
    assert.deepEqual([await ledgerOf("faulty"), pool.idleCount], [[], pool.totalCount]);
  });
});
