/** Tests an embedded member whose files are deleted, moved or replaced while it runs. */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { start } from "../../../src/api/start.ts";
import { nullLogger } from "../../../src/shared/node/logger.ts";
import { eventually } from "../../support/eventually.ts";

const until = (what: string, check: () => unknown) => eventually(what, check, { withinMs: 30_000 });
const folder = mkdtempSync(join(tmpdir(), "quorate-missing-"));
after(() => rmSync(folder, { recursive: true }));
const newPath = () => join(mkdtempSync(join(folder, "d")), "data");
const remove = (...path: string[]) => rmSync(join(...path), { recursive: true });
const segments = (dataDir: string) => readdirSync(join(dataDir, "log")).filter((name) => name.endsWith(".log"));
const REASON = { message: /were deleted, moved or replaced .*accepts no writes.*quorate snapshot save/ };

function recorder() {
  const errors: string[] = [];
  return { errors, logger: { ...nullLogger, error: (_fields, message) => errors.push(message) } };
}

for (const [what, damage, shared] of [
  ["the directory is deleted", (dataDir) => remove(dataDir), false],
  ["a shared directory is deleted", (dataDir) => remove(dataDir), true],
  ["the log folder is deleted", (dataDir) => remove(dataDir, "log"), false],
  ["the open segment is deleted", (dataDir) => remove(dataDir, "log", segments(dataDir).at(-1)), false],
  [
    "the directory is replaced by a copy",
    (dataDir) => {
      renameSync(dataDir, `${dataDir}.old`);
      cpSync(`${dataDir}.old`, dataDir, { recursive: true, filter: (path) => !/lock-|spare/.test(path) });
    },
    false,
  ],
] as const) {
  test(`no write is acknowledged after ${what}, and the data stays readable`, async () => {
    const dataDir = newPath();
    await using q = await start({ dataDir, shared, logger: nullLogger });
    await q.kv.put("a", "kept");
    damage(dataDir);
    await assert.rejects(q.kv.put("a", "in flight"), REASON);
    await assert.rejects(q.kv.put("a", "refused"), { ...REASON, code: "FAILED_PRECONDITION" });
    assert.equal((await q.kv.get("a"))?.value, "kept");
  });
}

test("an idle member reports that an older segment or the snapshots folder is gone", async () => {
  for (const damage of [(dir) => remove(dir, "log", segments(dir)[0]), (dir) => remove(dir, "snapshots")]) {
    const [dataDir, { errors, logger }] = [newPath(), recorder()];
    await using q = await start({ dataDir, logger });
    assert.ok(segments(dataDir).length > 1);
    damage(dataDir);
    await until("the error is logged", () => assert.match(errors.join(), REASON.message));
    await assert.rejects(q.kv.put("a", "1"), REASON);
  }
});

test("a deleted lock entry calls for a restart, unless data is missing too", async () => {
  const dataDir = newPath();
  for (const losesData of [false, true]) {
    await using q = await start({ dataDir, logger: nullLogger });
    await q.kv.put("a", "kept");
    for (const name of readdirSync(dataDir)) if (name.startsWith("lock-")) remove(dataDir, name);
    await assert.rejects(q.kv.put("b", "1"), /lock entry .* was deleted.*restart the member with the same data/);
    if (!losesData) continue;
    remove(dataDir, "log");
    await until("the remedy changes", () => assert.rejects(q.kv.put("b", "1"), REASON));
  }
});

test("writes resume when a renamed directory is moved back, and survive a restart", async () => {
  const dataDir = newPath();
  {
    await using q = await start({ dataDir, logger: nullLogger });
    await q.kv.put("before", "1");
    renameSync(dataDir, `${dataDir}.moved`);
    await assert.rejects(q.kv.put("unknown", "2"), REASON);
    await assert.rejects(q.kv.put("refused", "3"), REASON);
    renameSync(`${dataDir}.moved`, dataDir);
    await until("a write succeeds", () => q.kv.put("after", "4"));
  }
  await using q = await start({ dataDir });
  assert.deepEqual(
    await Promise.all(["before", "refused", "after"].map(async (key) => (await q.kv.get(key))?.value ?? null)),
    ["1", null, "4"],
  );
});

test("a lock holder loses its lock, because another member may start on the same path", async () => {
  const dataDir = newPath();
  await using q = await start({ dataDir, sessionTtlMs: 2_000, logger: nullLogger });
  const hold = await q.lock("a").acquire();
  remove(dataDir);
  await until("the hold is aborted", () => assert.ok(hold.signal.aborted));
});

for (const shared of [false, true]) {
  test(`close() works after the ${shared ? "shared " : ""}directory was deleted, and does not recreate it`, async () => {
    const [dataDir, { errors, logger }] = [newPath(), recorder()];
    const q = await start({ dataDir, shared, logger });
    await q.lock("a").acquire();
    const started = Promise.withResolvers<void>();
    q.queue("jobs").process(async () => started.resolve());
    await q.queue("jobs").send("job");
    await started.promise;
    remove(dataDir);
    await q.close();
    assert.deepEqual(
      errors.filter((message) => !REASON.message.test(message)),
      [],
    );
    assert.ok(!existsSync(dataDir));
  });
}
