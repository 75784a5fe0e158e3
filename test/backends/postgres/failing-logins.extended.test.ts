/**
 * A pooler refuses, queues and drops logins for a while, under every kind of long-running work. The seed chooses the
 * faults, but not their timing relative to the clients.
 *
 *     QUORATE_SEEDS=100:20 node --test test/backends/postgres/failing-logins.extended.test.ts
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { eventually } from "../../support/eventually.ts";
import { type Login, PoolerImitation } from "../../support/pooler-imitation.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { open } from "./clients.ts";
import { TRANSIENT_MESSAGES } from "./proxy-messages.ts";

const [FIRST_SEED, SEEDS] = (process.env.QUORATE_SEEDS ?? "1:2").split(":").map(Number);
const PARTITIONS = 4;
const TTL_MS = 4_000;
const until = (what: string, check) => eventually(what, check, { withinMs: 30_000 });

/** Each proxy gets a phase of its own errors. One phase admits nobody for longer than a TTL. */
async function injectFaults(pooler: PoolerImitation, random: SeededRandom): Promise<void> {
  const pick = <T>(list: readonly T[]): T => list[random.below(list.length)];
  const proxies = [...Map.groupBy(TRANSIENT_MESSAGES, ({ proxy }) => proxy).values()];
  const longest = pick(proxies);
  while (proxies.length > 0) {
    const [errors] = proxies.splice(random.below(proxies.length), 1);
    const isLong = errors === longest;
    const others: Login[] = isLong ? ["drop"] : ["queue", "hold", "drop", "accept"];
    const phase = new SeededRandom(random.uint32());
    pooler.onLogin = () =>
      phase.bernoulli(0.5) ? errors[phase.below(errors.length)] : others[phase.below(others.length)];
    // The imitation runs a statement that it fails, whereas PgBouncer's errors mean that it has not run.
    const rate = errors[0].proxy === "PgBouncer" ? 0 : 0.01;
    pooler.onStatement = () => (phase.bernoulli(rate) ? errors[phase.below(errors.length)] : undefined);
    pooler.disconnect(() => isLong || phase.bernoulli(0.6));
    await sleep(isLong ? TTL_MS + 1_000 : random.between(1_000, 3_000));
    if (random.bernoulli(0.5)) continue;
    pooler.admit();
    await sleep(500);
  }
  pooler.onStatement = () => undefined;
  pooler.admit();
}

describe("failing logins", { skip: missingPostgres(), timeout: SEEDS * 400_000 }, () => {
  let server: PostgresServer;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    test(`all work resumes, and nothing is lost or repeated, with seed ${seed}`, async (t) => {
      const random = new SeededRandom(seed);
      const schema = `seed_${seed}`;
      await using stack = new AsyncDisposableStack();
      const pooler = stack.use(await PoolerImitation.start(server.port, seed % 2 === 1));
      const pool = stack.adopt(server.pool(), (each) => each.end());
      pool.on("connect", (client) => client.on("error", () => undefined));
      const table = `effects_${seed}`;
      await pool.query(`CREATE TABLE ${table} (kind text, id text)`);
      const insert = (client, kind: string, id: string) =>
        client.query(`INSERT INTO ${table} VALUES ($1, $2)`, [kind, id]);
      const effects = async (kind: string) =>
        (await pool.query(`SELECT id FROM ${table} WHERE kind = $1`, [kind])).rows.map(({ id }) => String(id)).sort();
      const transfer = (q, databases, id: string) =>
        q.transaction(
          async (tx) => {
            for (const database of databases) await insert(tx.on(database), database.name, id);
          },
          { timeoutMs: 5_000 },
        );

      const stop = new AbortController();
      const { signal } = stop;
      const ended: string[] = [];
      const loops = [];
      const keep = (what: string, running) =>
        loops.push(running.catch((error) => error).then((error) => signal.aborted || ended.push(`${what}: ${error}`)));
      /** The acknowledged writes of each role's holders. */
      const writes = new Map<string, { revision: number; fence: number }[]>();
      const writeWhileHeld = async (q, role: string, hold, held: AbortSignal) => {
        for (; !held.aborted; await sleep(200)) {
          const revision = await q
            .guard(hold)
            .put(`role/${role}`, "")
            .catch(() => null);
          if (revision !== null) writes.set(role, [...(writes.get(role) ?? []), { revision, fence: hold.fence }]);
        }
      };

      const instances = [];
      for (const maxTotalConnections of [undefined, 2, 3]) {
        const options = {
          schema,
          maxTotalConnections,
          sessionTtlMs: TTL_MS,
          timeoutMs: 3_000,
          transactions: { sweepMs: 500 },
        };
        const databases = ["a", "b"].map((name) => stack.use(postgres(name, pooler.url)));
        const q = stack.use(await open(pooler.url, options));
        q.transactions.use(...databases);
        const record = async (kind: string, task) => {
          const client = await pool.connect();
          try {
            await client.query("BEGIN");
            await insert(client, kind, task.id);
            await q.inTransaction(client).complete(task, null);
            await client.query("COMMIT");
          } finally {
            client.release(true);
          }
        };
        const type = q.tasks.define("record", record, { attempts: 1_000, retry: { baseMs: 100, maxMs: 500 } });
        const worker = type.start({ concurrency: 2 });
        keep("worker", worker.ended);
        keep("scheduler", q.schedules.run({ signal }));
        const lead = (leadership, held) => writeWhileHeld(q, "leader", leadership, held);
        keep("election", q.election("leader").keepLeading(lead, "", { signal }));
        const serve = ({ partition, hold, signal: held }) => writeWhileHeld(q, `partition ${partition}`, hold, held);
        keep("partitions", q.partitions("rooms", { count: PARTITIONS }).own(serve, { signal }));
        instances.push({ q, type, databases, worker });
      }
      stack.defer(() => stop.abort());
      const operator = stack.use(await open(server.connectionString, { schema }));
      await operator.schedules.put("tick", { everyMs: 1_000, task: "record", input: "tick", missed: "all" });

      // This coordinator decides to commit, and leaves both branches prepared.
      const crashing = await open(server.connectionString, { schema });
      const decided = new EventTarget();
      const unreachable = ["a", "b"].map((name) => {
        const commit = () => (decided.dispatchEvent(new Event("commit")), Promise.reject(new Error("unreachable")));
        return Object.assign(stack.use(postgres(name, server.connectionString)), { commit });
      });
      const orphan = transfer(crashing, unreachable, "orphan").catch(() => undefined);
      await once(decided, "commit");

      const [submitted, committed, aborted] = [[] as string[], ["orphan"], []];
      let isLoading = true;
      const load = instances.flatMap(({ q, type, databases }, at) => {
        const repeat = async (step) => {
          for (let n = 0; isLoading; n++, await sleep(250)) await step(`${at}-${n}`);
        };
        const submit = async (id: string) => {
          await type.submit("task", { id, timeoutMs: 120_000 });
          submitted.push(id);
        };
        const transact = (id: string) =>
          transfer(q, databases, id).then(
            () => committed.push(id),
            ({ code }) => code === "TRANSACTION_ABORTED" && aborted.push(id),
          );
        return [repeat(submit), repeat(transact)];
      });
      const faults = injectFaults(pooler, random).finally(() => (isLoading = false));
      await Promise.all([faults, crashing.close({ timeoutMs: 100 }), orphan, ...load]);

      const healedAt = (await operator.kv.put("healed", "")).revision;
      const healedMs = Date.now();
      const roles = ["leader", ...Array.from({ length: PARTITIONS }, (_, n) => `partition ${n}`)];
      await until("every role has a holder again", () => {
        for (const role of roles)
          assert.ok(
            writes.get(role)?.some(({ revision }) => revision > healedAt),
            role,
          );
      });
      for (const [role, list] of writes) {
        const fences = list.toSorted((a, b) => a.revision - b.revision).map(({ fence }) => fence);
        assert.ok(
          fences.every((fence, at) => fence >= (fences[at - 1] ?? 0)),
          `${role}: ${fences.join()}`,
        );
      }
      await until("each task has run once", async () => assert.deepEqual(await effects("task"), submitted.toSorted()));
      await until("each occurrence has run once", async () => {
        const times = (await effects("tick")).map((id) => Number(id.split("@")[1]));
        assert.ok(times.at(-1) > healedMs);
        assert.deepEqual(
          times,
          times.map((_, at) => times[0] + 1_000 * at),
        );
      });
      for (const [at, { q, databases }] of instances.entries()) {
        await until("a transaction commits", () => transfer(q, databases, `last-${at}-${performance.now()}`));
      }
      await until("no branch is prepared", async () =>
        assert.deepEqual((await pool.query("TABLE pg_prepared_xacts")).rows, []),
      );
      const applied = await effects("a");
      assert.deepEqual(await effects("b"), applied);
      assert.equal(new Set(applied).size, applied.length);
      assert.deepEqual(
        [committed.filter((id) => !applied.includes(id)), aborted.filter((id) => applied.includes(id))],
        [[], []],
      );
      assert.deepEqual(ended, []);
      t.diagnostic(
        `${pooler.logins} logins, ${submitted.length} tasks, ${committed.length} commits, ${aborted.length} aborts`,
      );
      stop.abort();
      await Promise.all([...loops, ...instances.map(({ worker }) => worker.drain())]);
    });
  }
});
