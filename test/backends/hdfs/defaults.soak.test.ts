/** Runs HDFS with its default delays and limits, with which every write takes about half a second. */
import { after, before, describe, test } from "node:test";
import { hdfs } from "../../../src/backends/files/index.ts";
import { missing } from "../../support/programs.ts";
import { assertOutlastsOutages } from "../files/policy.ts";
import { LONG_TIMEOUTS } from "../files/remote-support.ts";
import { filesConformance } from "../files/suite.ts";
import { HADOOP, HdfsCluster, SUPERUSER } from "./server.ts";

const OPTIONS = { ...LONG_TIMEOUTS, user: SUPERUSER };

describe("HDFS with default settings", { skip: missing(HADOOP) }, () => {
  let cluster: HdfsCluster;
  before(async () => {
    cluster = await HdfsCluster.start();
  });
  after(() => cluster?.[Symbol.asyncDispose]());

  filesConformance({ name: "HDFS", storage: (label) => ["hdfs", cluster.urls(`/suite/${label}`), OPTIONS] });

  test("a dead DataNode makes files unavailable, not corrupt", () =>
    assertOutlastsOutages(hdfs(cluster.urls("/dead"), OPTIONS), [() => cluster.killDataNode()], { listing: false }));
});
