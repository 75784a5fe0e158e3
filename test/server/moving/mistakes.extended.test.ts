import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect, start } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { ETCD, missing } from "../../support/programs.ts";
import { kill, moving, pad, quorate } from "./support.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-moving-"));
after(() => rmSync(root, { recursive: true, force: true }));

async function refused(running, message) {
  const { code, stderr } = await running;
  assert.notEqual(code, 0);
  assert.match(stderr, message);
}

async function succeeds(running) {
  const { code, stdout, stderr } = await running;
  assert.equal(code, 0, stderr);
  return stderr + stdout;
}

async function member(t, options = {}) {
  const cluster = await ClusterUnderTest.start({ size: 1, ...options });
  t.after(() => cluster.stop());
  return cluster.endpoints[0];
}

test("the checks change nothing, and a used copy is kept", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const [dataDir, other, url] = [join(root, "source"), join(root, "other"), server.connectionString];
  {
    await using q = await start({ dataDir });
    await pad(q);
    await q.files("reports").put("a.txt", "text");
    await refused(quorate(moving(dataDir, other)), /in use/);
  }
  await refused(quorate(moving(dataDir, `${dataDir}/.`)), /are both/);
  await refused(quorate(moving(dataDir, other, "--quota-backend-bytes=1000")), /but the quota/);
  assert.match(await succeeds(quorate(moving(dataDir, url, "--dry-run"))), /contents of 1 file stay.*would move/s);
  assert.deepEqual(await server.query("SELECT FROM pg_namespace WHERE nspname = 'quorate'"), []);
  assert.equal(existsSync(other), false);
  await (await start({ dataDir })).close();

  await quorate(moving(dataDir, url), "verifying", kill);
  await refused(quorate(moving(dataDir, other)), /sealed by an unfinished move/);
  await refused(quorate(moving(url, other)), /unfinished copy of another move/);
  await using early = await connectPostgres(url);
  await early.kv.put("early", "write");
  await refused(quorate(moving(dataDir, url)), /a client has written to the unfinished copy/);
  await succeeds(quorate(["unseal", "--data-dir", dataDir]));
  assert.doesNotMatch(await succeeds(quorate(moving(dataDir, other))), /stay in their storage/);
  await refused(quorate(moving(dataDir, `${other}2`)), /has already moved/);
  await refused(quorate(moving(other, dataDir)), /is not empty/);
});

test("a write to etcd fails its move, but the end of a lease does not", { skip: missing(ETCD) }, async (t) => {
  const [from, to] = [await member(t, { target: "etcd" }), await member(t, { target: "etcd" })];
  await using q = await connect(from);
  await pad(q);
  const { id } = await q.store.grantLease(3_600);
  await q.kv.put("leased", "", { lease: id });
  await refused(
    quorate(moving(from, to), "copying", () => q.kv.put("late", "write")),
    /changed the source's key "late"/,
  );
  await succeeds(quorate(moving(from, to, "--revision=0"), "copying", () => q.store.revokeLease(id)));
  await using moved = await connect(to);
  assert.equal((await moved.kv.get("late"))?.value, "write");
});

test("users and authentication move through a directory", async (t) => {
  const [from, to, dataDir] = [await member(t), await member(t), join(root, "users")];
  for (const words of ["put k v", "user add root:secret", "user grant-role root root", "auth enable"])
    await succeeds(quorate([...words.split(" "), "--endpoints", from]));
  await succeeds(quorate(moving(from, dataDir, "--user=root:secret")));
  await succeeds(quorate(moving(dataDir, to, "--user=root:secret")));
  await refused(quorate(["get", "k", "--endpoints", to]), /user/);
  await using q = await connect(to, { user: { name: "root", password: "secret" } });
  assert.equal((await q.kv.get("k"))?.value, "v");
});
