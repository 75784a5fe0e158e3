import { describe, test } from "node:test";
import { connect } from "../../../src/api/connect.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { missingTarget } from "../../support/target.ts";
import { assertClientsContinue } from "./broken-node.ts";

const ttlMs = 30_000;

for (const target of ["quorate", "etcd"] as const) {
  describe(`three members of ${target}`, { skip: missingTarget(target), concurrency: true }, () => {
    for (const fault of ["cut off", "frozen"]) {
      test(`clients leave a leader that is ${fault}`, async () => {
        await using stack = new AsyncDisposableStack();
        const cluster = stack.adopt(await ClusterUnderTest.start({ target, proxied: true }), (one) => one.stop());
        const options = { sessionTtlMs: ttlMs, connectTimeoutMs: 60_000 };
        // Each client chooses a member at random, so some very likely use the leader.
        const clients = [];
        while (clients.length < 12) clients.push(stack.use(await connect(cluster.endpoints.join(","), options)));
        const leader = await cluster.leader();
        // In older etcd releases, a resumed leader can revoke live leases (etcd-io/etcd#15247).
        const unfreeze = () => (target === "etcd" ? leader.end("SIGKILL") : leader.resume());
        await assertClientsContinue({
          clients,
          ttlMs,
          fail: () => (fault === "frozen" ? leader.pause() : cluster.links?.cut([leader], cluster.others(leader))),
          repair: () => (fault === "frozen" ? unfreeze() : cluster.links?.heal()),
        });
      });
    }
  });
}
