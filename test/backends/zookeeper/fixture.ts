import { connect, type ZooKeeperDialect } from "../../../src/backends/zookeeper/index.ts";
import { missing } from "../../support/programs.ts";
import type { BackendFixture } from "../conformance/fixture.ts";
import { ZOOKEEPER, ZooKeeperServer } from "./server.ts";

/**
 * Returns a conformance fixture that starts a standalone server and connects with a chroot and digest authentication.
 */
export function zooKeeperFixture(dialect: ZooKeeperDialect): BackendFixture {
  const url = (port: number, password = "s3cr%40t"): string =>
    `zookeeper://app:${password}@127.0.0.1:${port}/teams/app?dialect=${dialect}`;

  return {
    name: `ZooKeeper (${dialect})`,
    skip: missing(ZOOKEEPER),
    module: new URL("../../../src/backends/zookeeper/index.ts", import.meta.url),
    shortTtlMs: 4_000,
    async start() {
      const server = await ZooKeeperServer.standalone();
      // The first client creates the chroot, whose ACL then rejects other passwords.
      await (await connect(url(server.port), { connectTimeoutMs: 60_000 })).close();
      return {
        port: server.port,
        address: (port) => ({ url: url(port) }),
        wrongCredentials: { url: url(server.port, "hunter2"), secret: "hunter2" },
        restart: () => server.kill().then(() => server.start()),
        stop: () => server.remove(),
      };
    },
  };
}
