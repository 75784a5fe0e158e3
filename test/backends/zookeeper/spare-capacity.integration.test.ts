import { test } from "node:test";
import * as zookeeper from "../../../src/backends/zookeeper/index.ts";
import { missing } from "../../support/programs.ts";
import { openLink } from "../overload/conditioned-link.ts";
import { CONNECT, checkSpareCapacity, lockOn } from "../overload/real-time-check.ts";
import { ZOOKEEPER, ZooKeeperServer } from "./server.ts";

test("ZooKeeper's locks succeed over a slow link that has spare capacity", { skip: missing(ZOOKEEPER) }, async (t) => {
  const server = await ZooKeeperServer.standalone();
  t.after(() => server.remove());
  await using link = await openLink(server.port);
  const q = await zookeeper.connect(`zookeeper://127.0.0.1:${link.port}`, CONNECT);
  await checkSpareCapacity(link, q, 4, lockOn(q), { maxBurst: 80 });
});
