/** Kills a move in each phase, on real servers. A rerun must refuse after a client's deletion, and otherwise succeed. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, connect as dial } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { MARKER_KEY, Marker, readUnfinishedCopy } from "../../../src/cli/move/marker.ts";
import { putOp } from "../../../src/client/kv/requests.ts";
import { connect, start } from "../../../src/index.ts";
import { fails, succeeds } from "../../backends/postgres/run-cli.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { ETCD, missing } from "../../support/programs.ts";
import { kill, moving, quorate } from "./support.ts";

// An explicit heap limit keeps the commands under test from replacing this process to raise the limit.
process.env["NODE_OPTIONS"] = "--max-old-space-size=1024";

const OPTIONS = { timeoutMs: 60_000, sessionTtlMs: 60_000 };
const MESSAGES = ["one", "two", "three"];
const BEFORE_VERIFYING = ["last value", "a/first"];

/** The command is killed at `display`, or at the latest before the request that completes the sequence `texts`. */
const PHASES = [
  { name: "preparing the target", texts: ["@empty"] },
  { name: "sealing the source", display: "sealing", texts: ["a/first"] },
  { name: "reading the source", display: "reading", texts: ["a/first"] },
  { name: "copying", texts: ["rest/250"], deletion: consume, isAtomicOnPostgres: true },
  { name: "verifying", texts: BEFORE_VERIFYING, deletion: consume },
  { name: "removing the marker", texts: [...BEFORE_VERIFYING, "z/last", MARKER_KEY], deletion: consume },
  { name: "discarding", earlier: BEFORE_VERIFYING, texts: ["rest/2"], deletion: (q) => q.kv.delete("z/last") },
];

async function consume(q, count = MESSAGES.length) {
  const values = [];
  const done = Promise.withResolvers();
  const processor = q.queue("mail").process(({ value }) => {
    if (values.push(value) === count) done.resolve();
  });
  await Promise.race([done.promise, processor.ended]);
  await processor.drain();
  return values;
}

async function fillSource(dataDir) {
  await using q = await start({ dataDir, ...OPTIONS });
  // The queue's first consumer stores its settings, so later ones leave no new key.
  await q.queue("mail").send("earlier");
  await consume(q, 1);
  for (const message of MESSAGES) await q.queue("mail").send(message);
  await q.kv.put("a/first", "");
  await q.kv.put("b/leased", "", { lease: (await q.store.grantLease(3_600)).id });
  await Promise.all(Array.from({ length: 300 }, (_, n) => q.kv.put(`rest/${100 + n}`, "")));
  await q.kv.put("z/last", "last value");
}

/** Starts a proxy that withholds one request, so that a kill hits the same point however busy the machine is. */
async function startProxy(t, port) {
  let trap = null;
  const listener = createServer({ noDelay: true }, (client) => {
    const server = dial({ host: "127.0.0.1", port, noDelay: true });
    for (const socket of [client, server]) socket.on("error", () => undefined);
    client.on("close", () => server.destroy());
    server.pipe(client);
    let unmatched = "";
    client.on("data", (bytes) => {
      unmatched += bytes.toString("latin1");
      while (trap?.texts.length > 0 && unmatched.includes(trap.texts[0])) {
        const text = trap.texts.shift();
        unmatched = unmatched.slice(unmatched.indexOf(text) + text.length);
      }
      unmatched = unmatched.slice(-MARKER_KEY.length);
      if (trap?.texts.length === 0) trap.reached.resolve();
      else server.write(bytes);
    });
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  t.after(() => listener.close());
  return {
    port: listener.address().port,
    async runKilled(command, texts, display) {
      const reached = Promise.withResolvers();
      trap = { texts: [...texts], reached };
      const { signal, stderr } = await quorate(command, display ?? "checking", (child) => {
        if (display === undefined) void reached.promise.then(() => kill(child));
        else kill(child);
      });
      trap = null;
      assert.equal(signal, "SIGKILL", stderr);
    },
  };
}

for (const [kind, skip, startServer, open] of [
  ["PostgreSQL", missing(POSTGRES), () => PostgresServer.start(), connectPostgres],
  ["a member", false, () => ClusterUnderTest.start({ size: 1 }), connect],
  ["etcd", missing(ETCD), () => ClusterUnderTest.start({ size: 1, target: "etcd" }), connect],
] as const) {
  test(`a move to ${kind} that is killed`, { skip, timeout: 900_000 }, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "quorate-moving-"));
    t.after(() => rmSync(dataDir, { recursive: true, force: true }));
    const [server] = await Promise.all([startServer(), fillSource(dataDir)]);
    t.after(() => server.stop());
    const address = server.connectionString ?? server.endpoints[0];
    const port = /127\.0\.0\.1:(\d+)/.exec(address)[1];
    const proxy = await startProxy(t, Number(port));
    const command = moving(
      dataDir,
      address.replace(`:${port}`, `:${proxy.port}`),
      ...(kind === "etcd" ? ["--revision=0"] : []),
    );
    const onTarget = async (use) => {
      await using q = await open(address, OPTIONS);
      return await use(q);
    };
    const interrupt = async ({ earlier, texts, display }) => {
      await succeeds(["del", "", "--prefix", "--endpoints", address]);
      await succeeds(["unseal", "--data-dir", dataDir]);
      if (earlier !== undefined) await proxy.runKilled(command, earlier);
      await proxy.runKilled(command, texts, display);
    };

    for (const phase of PHASES) {
      const hasCopiedKeys = phase.deletion !== undefined && !(phase.isAtomicOnPostgres && kind === "PostgreSQL");

      await t.test(`while ${phase.name} succeeds when repeated, after a compaction and an expiry`, async () => {
        await interrupt(phase);
        await onTarget(async (q) => {
          assert.equal((await q.kv.get("rest/399")) !== null, hasCopiedKeys && phase.name !== "copying");
          await q.store.compact((await q.kv.if().commit()).revision).catch((error) => {
            assert.equal(error.code, "COMPACTED");
          });
          const leased = await q.kv.get("b/leased");
          if (leased !== null) await q.store.revokeLease(leased.lease);
        });
        assert.match(await succeeds(command), /^moved and verified/);
        assert.deepEqual((await onTarget(consume)).toSorted(), MESSAGES.toSorted());
      });

      if (!hasCopiedKeys) continue;
      await t.test(`while ${phase.name} is refused when repeated after a client's deletions`, async () => {
        await interrupt(phase);
        await onTarget(phase.deletion);
        // The detail shows that the client left no new key, and that the history was read.
        await fails(2, /a client has written .*\(the key "(queue\/mail|z\/last)/, command);
        await onTarget(async (q) => await q.store.compact((await q.kv.if().commit()).revision));
        await fails(2, /may have written.*compacted/, command);
      });
    }
  });
}

test("a lease that PostgreSQL is expiring in steps does not block a rerun", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using q = await connectPostgres(server.connectionString, OPTIONS);
  const marker = new Marker({ moveId: "id", source: "source" });
  await marker.claim(q.store, false, true);
  const { id } = await q.store.grantLease(3_600);
  await marker.guard(q.store).txn({ compare: [], success: [putOp("leased", "", id)], failure: [] });
  // Runs one step. The lease is not due, so the client does not run the next.
  await server.query("SELECT quorate.shrink_lease($1)", [String(id)]);
  assert.equal(await q.kv.get("leased"), null);
  assert.equal((await readUnfinishedCopy(q.store, true)).isUsed, false);
});
