import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { buffer, text } from "node:stream/consumers";
import { test } from "node:test";
import { hdfs } from "../../../src/backends/files/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { chunked, LONG_TIMEOUTS, MIB, namesIn } from "../files/remote-support.ts";
import { HADOOP, HdfsCluster, SUPERUSER } from "./server.ts";

test("calls complete when the active NameNode is killed", { skip: missing(HADOOP) }, async () => {
  // Use small blocks, so that the upload in progress has to allocate further blocks from the new active NameNode.
  await using cluster = await HdfsCluster.start({ highlyAvailable: true, properties: { "dfs.blocksize": MIB } });
  const [active, standby = assert.fail()] = cluster.nameNodes;
  const options = { ...LONG_TIMEOUTS, user: SUPERUSER };
  const storage = hdfs(cluster.urls("/files").reverse(), options);
  await storage.write("f/before", chunked("before"));
  await storage.write("f/deleted", chunked("deleted"));
  await assert.rejects(namesIn(hdfs(`http://${standby.http}`, { ...options, requestTimeoutMs: 1 }), "f"), {
    code: "UNAVAILABLE",
    message: /is a standby NameNode/,
  });

  const contents = randomBytes(6 * MIB);
  const killed = Promise.withResolvers<void>();
  async function* interrupted(): AsyncGenerator<Uint8Array> {
    yield contents.subarray(0, 3 * MIB);
    await killed.promise;
    yield contents.subarray(3 * MIB);
  }
  const running = storage.write("f/running", interrupted());
  const hasStarted = async (): Promise<void> => assert.ok((await namesIn(storage, "f")).includes("f/running"));
  await eventually("the upload has started", hasStarted, { withinMs: 30_000 });
  await active.process.kill();
  killed.resolve();

  const [before] = await Promise.all([
    text(storage.read("f/before")),
    storage.write("f/during", chunked("during")),
    storage.delete("f/deleted"),
    running,
    cluster.activate(standby),
  ]);
  assert.equal(before, "before");
  assert.equal(await text(storage.read("f/during")), "during");
  assert.ok(contents.equals(await buffer(storage.read("f/running"))));
  assert.deepEqual(await namesIn(hdfs(cluster.urls("/files"), options), "f"), ["f/before", "f/during", "f/running"]);
});
