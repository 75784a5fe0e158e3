/** The main guarantees of files on HDFS, for the gate. `hdfs.extended.test.ts` has the whole suite. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { hdfs } from "../../../src/backends/files/index.ts";
import { missing } from "../../support/programs.ts";
import { httpProxy, refusals } from "../files/http-proxy.ts";
import { assertOutlastsOutages } from "../files/policy.ts";
import { chunked, LONG_TIMEOUTS, namesIn } from "../files/remote-support.ts";
import { filesConformance } from "../files/suite.ts";
import { HADOOP, HdfsCluster, SUPERUSER } from "./server.ts";

const OPTIONS = { ...LONG_TIMEOUTS, user: SUPERUSER };

describe("HDFS", { skip: missing(HADOOP) }, () => {
  let cluster: HdfsCluster;
  before(async () => {
    cluster = await HdfsCluster.start({
      properties: {
        // Every listing of two entries needs a second page.
        "dfs.ls.limit": 1,
        // The defaults delay the end of each write by 400 ms or more.
        "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 5,
        "dfs.client.block.write.locateFollowingBlock.retries": 14,
      },
    });
  });
  after(() => cluster?.[Symbol.asyncDispose]());

  filesConformance({ name: "HDFS", storage: (label) => ["hdfs", cluster.urls(`/${label}`), OPTIONS] });

  test("a listing continues through the pages of a folder and of its shards", async () => {
    const storage = hdfs(cluster.urls("/paged"), OPTIONS);
    const names = ["f/a.1", "f/a.2", "f/a.3", "f/b", "f/c"];
    for (const name of names) await storage.write(name, chunked(""));
    assert.deepEqual((await namesIn(storage, "f")).sort(), names);
  });

  const proxyOf = (t) => httpProxy(t, Number(cluster.nameNodes[0].http.split(":")[1]));
  const isForDataNode = ({ url }) => url.startsWith("/to-");

  test("a write asks the DataNode to sync its blocks to disk", async (t) => {
    const proxy = await proxyOf(t);
    const { mock } = t.mock.method(proxy, "intercept");
    await hdfs(`${proxy.url}/synced`, OPTIONS).write("f/a", chunked("x"));
    const upload = mock.calls.map((call) => call.arguments[0]).find(isForDataNode);
    assert.match(upload.url, /createflag=[^&]*sync_block/i);
  });

  test("a proxy's page in place of a DataNode's response is an outage", async (t) => {
    const proxy = await proxyOf(t);
    const outages = refusals(proxy, isForDataNode, [200, 404, 502]);
    await assertOutlastsOutages(hdfs(`${proxy.url}/refused`, OPTIONS), outages, { listing: false });
  });
});
