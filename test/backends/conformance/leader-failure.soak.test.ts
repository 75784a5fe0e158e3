/** Tests the `fenceSurvivesFailover` capability of Quorate and etcd clusters. */
import { test } from "node:test";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { missingTarget } from "../../support/target.ts";
import { contend } from "./contention.ts";

for (const target of ["quorate", "etcd"] as const) {
  test(`${target}: locks stay exclusive while leaders are killed`, { skip: missingTarget(target) }, async (t) => {
    const cluster = await ClusterUnderTest.start({ target });
    t.after(() => cluster.stop());
    const killLeader = async (): Promise<void> => (await cluster.leader()).end("SIGKILL");
    const restartIt = async (): Promise<void> => {
      for (const member of cluster.members) if (!member.isRunning) member.start();
      await cluster.ready();
    };
    const { acquisitions } = await contend({
      module: new URL("../../../src/api/connect.ts", import.meta.url),
      url: cluster.endpoints.join(","),
      faults: [killLeader, restartIt, killLeader, restartIt],
    });
    t.diagnostic(`${acquisitions} acquisitions`);
  });
}
