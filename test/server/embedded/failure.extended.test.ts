/**
 * Tests the errors that an application gets when its embedded member cannot start or fails later. The application
 * itself keeps running.
 */
import assert from "node:assert/strict";
import { closeSync, mkdirSync, mkdtempSync, openSync, readdirSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { connect } from "../../../src/api/connect.ts";
import { start } from "../../../src/api/start.ts";
import type { QuorateError } from "../../../src/errors.ts";
import { Cluster } from "../../../src/shared/wire/gen/etcdserverpb/cluster_pb.ts";
import { eventually, within } from "../../support/eventually.ts";
import { MemberClient } from "../../support/member-client.ts";
import { freePort, freePorts } from "../../support/ports.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-embedded-"));
const CALL_OPTIONS = { timeoutMs: 30_000 };

/**
 * Simulates a disk failure by replacing this process's descriptors for files in `directory`, except lock files, with
 * unwritable ones. Returns the number replaced.
 */
function simulateDiskFailure(directory: string): number {
  let replaced = 0;
  for (const name of readdirSync("/proc/self/fd")) {
    let path = "";
    try {
      path = readlinkSync(`/proc/self/fd/${name}`);
    } catch {
      // This was the descriptor that `readdirSync` used, and it is already closed.
    }
    if (!path.startsWith(`${directory}/`) || path.includes("lock-")) continue;
    closeSync(Number(name));
    // `open` returns the lowest free descriptor, which is the one just closed. Holding that descriptor open read-only
    // keeps other files from reusing it, and makes the member's writes to it fail.
    assert.equal(openSync("/dev/null", "r"), Number(name));
    replaced++;
  }
  return replaced;
}

describe("an embedded member", { timeout: 300_000 }, () => {
  after(() => rmSync(folder, { recursive: true, force: true }));

  test("locks its data directory: a second start() is rejected, and the first member keeps working", async () => {
    const dataDir = join(folder, "taken");
    await using first = await start({ dataDir });
    await assert.rejects(start({ dataDir }), (error: QuorateError) => {
      assert.equal(error.code, "DATA_DIR");
      assert.match(error.message, new RegExp(`${dataDir} is already open in this process .*; reuse that client`));
      return true;
    });
    await first.kv.put("a", "1", CALL_OPTIONS);
  });

  test("reports invalid options before creating its data directory, and reports startup errors", async () => {
    const dataDir = join(folder, "wrong");
    await assert.rejects(start({ dataDir, engine: "chubby" }), { code: "INVALID_ARGUMENT" });
    await assert.rejects(start({ dataDir, timeoutMs: -1 }), {
      code: "INVALID_ARGUMENT",
      message: /^start: timeoutMs is -1/,
    });
    await assert.rejects(start({ dataDir, listenClientUrls: ["https://127.0.0.1:1"] }), {
      code: "CONFIG",
      message: "https://127.0.0.1:1 needs a certificate: set certFile and keyFile",
    });
    assert.ok(!readdirSync(folder).includes("wrong"));
    const port = await freePort();
    const busy = createServer();
    await new Promise<void>((resolve) => busy.listen(port, "127.0.0.1", resolve));
    const url = `http://127.0.0.1:${port}`;
    await assert.rejects(start({ dataDir, listenClientUrls: [url] }), { code: "LISTEN" });
    busy.close();
    const other = join(folder, "other");
    await using q = await start({ dataDir: other, engine: "paxos", listenClientUrls: [url] });
    await q.kv.put("a", "1", CALL_OPTIONS);
    await using remote = await connect(url);
    assert.equal((await remote.kv.get("a", CALL_OPTIONS))?.value, "1");
    await q.close();
    await assert.rejects(start({ dataDir: other, engine: "raft" }), {
      code: "CONFIG",
      message: /^engine is raft, but .* was created with paxos/,
    });
    writeFileSync(join(folder, "file"), "");
    await assert.rejects(start({ dataDir: join(folder, "file") }), { code: "DATA_DIR" });
  });

  test("writes log messages to the given logger", async () => {
    const dataDir = join(folder, "logged");
    mkdirSync(dataDir);
    const lines: string[] = [];
    const expected = "info waiting for a member of --initial-cluster to respond";
    const logged = new AbortController();
    const logAt = (level: string) => (_fields: unknown, message: string) => {
      lines.push(`${level} ${message}`);
      if (lines.includes(expected)) logged.abort();
    };
    const logger = { debug: logAt("debug"), info: logAt("info"), warn: logAt("warn"), error: logAt("error") };
    const [port] = await freePorts(1);
    await assert.rejects(
      start({
        dataDir,
        logger,
        name: "a",
        initialClusterState: "existing",
        initialCluster: [
          { name: "a", peerUrls: [`http://127.0.0.1:${port}`] },
          { name: "b", peerUrls: ["http://127.0.0.1:1"] },
        ],
        signal: logged.signal,
      }),
      { code: "ABORTED" },
    );
    assert.ok(lines.includes(expected), lines.join("\n"));
  });

  test("stops when its disk fails, and closes its store with the reason, without ending the process", {
    skip: process.platform !== "linux",
  }, async () => {
    const dataDir = join(folder, "broken");
    const q = await start({ dataDir });
    await q.kv.put("a", "1", CALL_OPTIONS);
    const states: string[] = [];
    const collectingStates = (async () => {
      for await (const state of q.status()) {
        states.push(state.is === "closed" ? `closed: ${state.error?.message}` : state.is);
      }
    })();
    const watch = q.store.watch({
      key: "a",
      rangeEnd: "",
      startRevision: 0,
      prevKv: false,
      without: [],
      progress: false,
    });
    await watch.ready;
    const watching = (async () => {
      for await (const batch of watch) assert.fail(`unexpected watch event at revision ${batch.revision}`);
    })();
    watching.catch(() => undefined);
    assert.ok(simulateDiskFailure(dataDir) > 0);
    const write = await q.kv.put("a", "2", CALL_OPTIONS).then(
      () => assert.fail("the write was acknowledged although the disk had failed"),
      (error: QuorateError) => error,
    );
    assert.equal(write.code, "OUTCOME_UNKNOWN", write.message);
    assert.match(write.message, /the member in .*broken has stopped: /);
    await within("status ends", 10_000, collectingStates);
    assert.equal(states.length, 2, states.join("\n"));
    assert.match(states[1] ?? "", /^closed: the member in .*broken has stopped: /);
    const reason = q.store.state.is === "closed" ? q.store.state.error : null;
    assert.equal((reason as QuorateError | null)?.code, "MEMBER_FAILED");
    assert.ok(reason?.cause instanceof Error);
    await assert.rejects(watching, (error: QuorateError) => error.code === "CLOSED" && error.cause === reason);
    await assert.rejects(q.kv.get("a"), (error: QuorateError) => {
      assert.deepEqual([error.code, error.cause], ["CLOSED", reason]);
      assert.match(error.message, /the store is closed: the member in .*broken has stopped: /);
      return true;
    });
    await within("close ends", 10_000, q.close());
    await using again = await start({ dataDir });
    assert.equal((await again.kv.get("a", CALL_OPTIONS))?.value, "1");
  });

  test("reports its removal from the cluster, and cannot restart in a multi-member cluster without peer URLs", async () => {
    const ports = await freePorts(4);
    const names = ["a", "b", "c"];
    const initialCluster = names.map((name, at) => ({ name, peerUrls: [`http://127.0.0.1:${ports[at]}`] }));
    const dataDirs = names.map((name) => join(folder, `of-three-${name}`));
    const instances = await Promise.all(
      names.map((name, at) =>
        start({
          name,
          initialCluster,
          dataDir: dataDirs[at] as string,
          ...(at === 0 ? { listenClientUrls: [`http://127.0.0.1:${ports[3]}`] } : {}),
        }),
      ),
    );
    const client = new MemberClient(`127.0.0.1:${ports[3]}`);
    try {
      await Promise.all(instances.map((q) => q.kv.put("here", "1", CALL_OPTIONS)));
      const { members } = await client.call(Cluster.method.memberList, {}, CALL_OPTIONS);
      // Search by peer URL, which is known from the start. The name is known only after the member has published it.
      const removed = members.find(({ peerURLs }) => peerURLs.includes(`http://127.0.0.1:${ports[2]}`));
      assert.ok(removed !== undefined);
      await eventually(
        "the membership change is accepted",
        () => client.call(Cluster.method.memberRemove, { ID: removed.ID }, CALL_OPTIONS),
        { withinMs: 30_000 },
      );
      const [, second, third] = instances;
      for await (const state of third?.status() ?? []) {
        if (state.is !== "closed") continue;
        assert.equal((state.error?.cause as QuorateError | undefined)?.code, "REMOVED");
        assert.match(state.error?.message ?? "", /was removed from the cluster/);
      }
      await second?.kv.put("after", "1", CALL_OPTIONS);
      await second?.close();
      await assert.rejects(start({ dataDir: dataDirs[1] as string }), {
        code: "INVALID_ARGUMENT",
        message: /^listenPeerUrls is missing: .*of-three-b belongs to a cluster of [23] members/,
      });
    } finally {
      client.close();
      await Promise.all(instances.map((q) => q.close({ timeoutMs: 1_000 })));
    }
  });
});
