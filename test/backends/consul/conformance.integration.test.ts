import { randomUUID } from "node:crypto";
import { missing } from "../../support/programs.ts";
import { conformance } from "../conformance/suite.ts";
import { CONSUL, ConsulServer } from "./server.ts";

conformance({
  name: "Consul",
  skip: missing(CONSUL),
  module: new URL("../../../src/backends/consul/index.ts", import.meta.url),
  shortTtlMs: 10_000,
  async start() {
    const [token, secret] = [randomUUID(), randomUUID()];
    const server = await ConsulServer.start({ token });
    return {
      port: server.port,
      address: (port) => ({ url: `consul://127.0.0.1:${port}`, options: { token } }),
      wrongCredentials: { url: `consul://:${secret}@127.0.0.1:${server.port}`, secret },
      restart: () => server.restart(),
      stop: () => server.remove(),
    };
  },
});
