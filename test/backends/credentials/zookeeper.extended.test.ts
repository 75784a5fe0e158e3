import { test } from "node:test";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { ZOOKEEPER, ZooKeeperServer } from "../zookeeper/server.ts";
import { clientCertificate, fileWith, keepsLocks, OPTIONS, SERVER, SERVER_FILES } from "./rotation.ts";

test("rotation of a client certificate on ZooKeeper", { skip: missing(ZOOKEEPER), timeout: 300_000 }, async (t) => {
  const port = await freePort();
  const server = await ZooKeeperServer.standalone(
    `secureClientPort=${port}`,
    "secureClientPortAddress=127.0.0.1",
    "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
    `ssl.keyStore.location=${fileWith(SERVER.key + SERVER.cert)}`,
    "ssl.keyStore.type=PEM",
    `ssl.trustStore.location=${SERVER_FILES.ca}`,
    "ssl.trustStore.type=PEM",
  );
  t.after(() => server.remove());
  using proxy = await FaultProxy.start(port);
  const certificate = clientCertificate(proxy);
  await using q = await connect(`zookeepers://127.0.0.1:${proxy.port}`, { ...OPTIONS, tls: certificate.tls });
  await keepsLocks(q, certificate);
});
