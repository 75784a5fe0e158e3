import { test } from "node:test";
import * as kubernetes from "../../../src/backends/kubernetes/index.ts";
import { openLink } from "../overload/conditioned-link.ts";
import { checkSpareCapacity, lockOn } from "../overload/real-time-check.ts";
import { through } from "./clients.ts";
import { ApiServer, missingApiServer } from "./server.ts";

test("Kubernetes's locks succeed over a slow link that has spare capacity", { skip: missingApiServer() }, async (t) => {
  const server = await ApiServer.start();
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const q = await kubernetes.connect("kubernetes://default", { kubeconfig: server.kubeconfig(through(link)) });
  await checkSpareCapacity(link, q, 6, lockOn(q), { maxPerSecond: 8, maxBurst: 12 });
});
