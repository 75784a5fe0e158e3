import { conformance } from "../conformance/suite.ts";
import { through } from "./clients.ts";
import { ApiServer, missingApiServer } from "./server.ts";

const url = "kubernetes://default";

conformance({
  name: "Kubernetes",
  skip: missingApiServer(),
  module: new URL("../../../src/backends/kubernetes/index.ts", import.meta.url),
  shortTtlMs: 5_000,
  async start() {
    const server = await ApiServer.start();
    const secret = "not-a-known-token";
    return {
      port: server.port,
      address: (port) => ({
        url,
        options: { kubeconfig: server.kubeconfig(through({ port })) },
      }),
      wrongCredentials: { url, options: { kubeconfig: server.kubeconfig({ user: { token: secret } }) }, secret },
      restart: () => server.restart(),
      stop: () => server.stop(),
    };
  },
});
