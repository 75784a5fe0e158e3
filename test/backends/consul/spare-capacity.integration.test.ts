import { test } from "node:test";
import * as consul from "../../../src/backends/consul/index.ts";
import { missing } from "../../support/programs.ts";
import { openLink } from "../overload/conditioned-link.ts";
import { CONNECT, checkSpareCapacity } from "../overload/real-time-check.ts";
import { CONSUL, ConsulServer } from "./server.ts";

test("Consul's additions succeed over a slow link that has spare capacity", { skip: missing(CONSUL) }, async (t) => {
  const server = await ConsulServer.start();
  t.after(() => server.remove());
  await using link = await openLink(server.port);
  const q = await consul.connect(`consul://127.0.0.1:${link.port}`, CONNECT);
  await checkSpareCapacity(link, q, 4, (_, options) => q.counter("a").add(1, options), { maxBurst: 1_000 });
});
