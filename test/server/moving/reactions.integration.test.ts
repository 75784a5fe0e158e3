/** Moves followers, notices, collected items and a replaceable task from a directory to PostgreSQL, and back. */
import assert from "node:assert/strict";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { start } from "../../../src/index.ts";
import { succeeds } from "../../backends/postgres/run-cli.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { moving } from "./support.ts";

// An explicit heap limit keeps the commands under test from replacing this process to raise the limit.
process.env["NODE_OPTIONS"] = "--max-old-space-size=1024";

const LATER = { delayMs: 3_600_000 };
const debounce = { key: "user", windowMs: 3_600_000, collect: { maxItems: 10 } };
const unique = { key: "booking", until: "finished", onConflict: "replace" };

async function inputsOf(type, options = {}) {
  const tasks = await Array.fromAsync(type.list(options));
  return await Promise.all(tasks.map(async ({ id }) => (await type.handle(id).status({ details: true })).input));
}

test("a move neither repeats nor loses a follower or an item", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  using root = mkdtempDisposableSync(join(tmpdir(), "quorate-moving-"));
  const stores = [join(root.path, "first"), `${server.connectionString}?schema=moved`, join(root.path, "last")];
  const limits = { timeoutMs: 60_000, sessionTtlMs: 120_000 };
  const open = (at) => (at === 1 ? connect(stores[at], limits) : start({ dataDir: stores[at], ...limits }));
  const due: string[] = [];
  const cancel = async (type, id) => {
    due.push(id);
    await (await type.submit(null, { id, ...LATER })).cancel();
  };
  for (const at of stores.keys()) {
    if (at > 0) await succeeds(moving(stores[at - 1], stores[at]));
    {
      await using q = await open(at);
      const [alert, digest, reminder] = ["alert", "digest", "reminder"].map((name) => q.tasks.type(name));
      const job = q.tasks.type("job", { whenEnded: { cancelled: alert } });
      const worker = job.work(() => {});
      await cancel(job, `followed ${at}`);
      const check = async () => {
        const followed: string[] = (await inputsOf(alert)).map(({ id }) => id);
        assert.deepEqual(followed.sort(), due.toSorted());
        assert.equal(await q.kv.count({ prefix: "task/job//ended/" }), 0);
        assert.equal(await q.kv.count({ prefix: "task/job//ended-checked/" }), 1);
      };
      await eventually("each ending has one follower", check, { withinMs: 10_000 });
      await worker.drain();
      await cancel(job, `noticed ${at}`);

      await digest.submit([at], { debounce });
      assert.deepEqual(await inputsOf(digest), [[0, 1, 2].slice(0, at + 1)]);
      await reminder.submit(at, { unique, ...LATER });
      assert.deepEqual(await inputsOf(reminder, { state: "waiting" }), [at]);
      // A client without the option then writes no notice.
      await q.kv.delete("task/job//o/settings");
    }
    if (at === stores.length - 1) break;
    await using q = await open(at);
    await cancel(q.tasks.type("job"), `missed ${at}`);
    assert.equal(await q.kv.count({ prefix: "task/job//ended/" }), 1);
  }
});
