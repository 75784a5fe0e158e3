import { ClusterUnderTest } from "../../support/cluster.ts";
import { missingTarget } from "../../support/target.ts";
import { conformance } from "./suite.ts";

conformance({
  name: "etcd",
  skip: missingTarget("etcd"),
  module: new URL("../../../src/api/connect.ts", import.meta.url),
  shortTtlMs: 3_000,
  start: async () => {
    const cluster = await ClusterUnderTest.start({ target: "etcd", size: 1 });
    const member = cluster.member(0);
    return {
      port: Number(new URL(member.settings.listenClientUrl).port),
      address: (port) => ({ url: `http://127.0.0.1:${port}` }),
      restart: async () => {
        await member.end("SIGKILL");
        member.start();
        await cluster.ready();
      },
      stop: () => cluster.stop(),
    };
  },
});
