/**
 * The main guarantees of locks and elections on Kubernetes, for the gate. It runs groups of `conformance.extended.test.ts` and
 * `kubernetes.extended.test.ts` with a single start of the API server.
 */
import { after, describe } from "node:test";
import { SuiteContext } from "../conformance/context.ts";
import { failures } from "../conformance/failures.ts";
import { holders } from "../conformance/holders.ts";
import { lifecycle } from "../conformance/lifecycle.ts";
import { lostResponses } from "../conformance/lost-responses.ts";
import { names } from "../conformance/names.ts";
import { primitives } from "../conformance/primitives.ts";
import { through } from "./clients.ts";
import { leaseTests } from "./leases.ts";
import { ApiServer, missingApiServer } from "./server.ts";

describe("Kubernetes", { skip: missingApiServer() }, async () => {
  const server = await ApiServer.start();
  after(() => server.stop());

  describe("Leases", { concurrency: true, timeout: 300_000 }, () => leaseTests(server));
  describe("conformance", () => {
    const suite = new SuiteContext({
      name: "Kubernetes",
      module: new URL("../../../src/backends/kubernetes/index.ts", import.meta.url),
      shortTtlMs: 5_000,
      start: async () => ({
        port: server.port,
        address: (port) => ({
          url: "kubernetes://default",
          options: { kubeconfig: server.kubeconfig(through({ port })) },
        }),
        restart: () => server.restart(),
        stop: async () => undefined,
      }),
    });
    for (const group of [primitives, names, lifecycle]) describe(group.name, { concurrency: 4 }, () => group(suite));
    for (const group of [holders, lostResponses, failures])
      describe(group.name, { concurrency: true }, () => group(suite));
  });
});
