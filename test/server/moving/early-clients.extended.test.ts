/** Clients that reach the target of an unfinished move, on real servers. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { run } from "../../../src/cli/program.ts";
import { connect, start } from "../../../src/index.ts";
import { cli, fails, succeeds } from "../../backends/postgres/run-cli.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { ETCD, missing } from "../../support/programs.ts";
import { moving } from "./support.ts";

// An explicit heap limit keeps the commands under test from replacing this process to raise the limit.
process.env["NODE_OPTIONS"] = "--max-old-space-size=1024";

async function interrupt(args, phase) {
  let stderr = "";
  const err = (text) => {
    if (text.includes(`s: ${phase}`)) throw new Error("planned failure");
    stderr += text;
  };
  await run(args, { env: {}, stdin: [], isTTY: false, out: assert.fail, err });
  assert.match(stderr, /planned failure/);
}

for (const [kind, skip, startServer, open] of [
  ["PostgreSQL", missing(POSTGRES), () => PostgresServer.start(), connectPostgres],
  ["a cluster", false, () => ClusterUnderTest.start({ size: 1 }), connect],
  ["etcd", missing(ETCD), () => ClusterUnderTest.start({ size: 1, target: "etcd" }), connect],
] as const) {
  test(`a repeated move to ${kind} refuses after a client's work, but not after an expiry`, { skip }, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "quorate-moving-"));
    t.after(() => rmSync(dataDir, { recursive: true, force: true }));
    const server = await startServer();
    t.after(() => server.stop());
    const to = server.connectionString ?? server.endpoints[0];
    const command = moving(dataDir, to);
    const onTarget = async (use) => {
      await using q = await open(to, { timeoutMs: 60_000 });
      return await use(q);
    };
    const compact = () => onTarget(async (q) => await q.store.compact((await q.kv.if().commit()).revision));
    const empty = () => succeeds(["del", "", "--prefix", "--endpoints", to]);
    {
      await using q = await start({ dataDir, timeoutMs: 60_000 });
      // The revision must stay above the one that etcd reaches in this test.
      for (let n = 0; n < 100; n++) await q.kv.put("key", "value");
      await q.kv.put("leased", "", { lease: (await q.store.grantLease(3_600)).id });
    }

    await interrupt(command, "copying");
    assert.notEqual(await onTarget((q) => q.kv.get("move//unfinished")), null);
    await onTarget((q) => q.kv.put("early", "write"));
    await fails(2, /a client has written.*empty the target/, command);
    await empty();

    await interrupt(command, "verifying");
    await onTarget((q) => q.kv.delete("key"));
    await fails(2, /"key" was deleted/, command);
    await compact();
    await fails(2, /may have written.*compacted/, command);
    await empty();

    await interrupt(command, "verifying");
    await onTarget(async (q) => await q.store.revokeLease((await q.kv.get("leased")).lease));
    await interrupt(command, "verifying");
    // A load into PostgreSQL has already compacted the history.
    if (kind !== "PostgreSQL") await compact();
    for (const [flags, stream] of [
      [[], "stdout"],
      [["--write-out=json"], "stderr"],
    ] as const) {
      const outcome = await cli([...command, ...flags]);
      assert.equal(outcome.code, kind === "etcd" ? 1 : 0, outcome.stderr);
      assert.doesNotMatch(outcome.stdout + outcome.stderr, /\\n|--merge/);
      assert.equal(/etcdutl .* --bump-revision \d{13,} --mark-compacted$/m.test(outcome[stream]), kind === "etcd");
    }
    assert.equal((await cli([...command, "--revision=0"])).code, kind === "etcd" ? 0 : 2);
    assert.equal((await onTarget((q) => q.kv.get("key"))).value, "value");
  });
}
