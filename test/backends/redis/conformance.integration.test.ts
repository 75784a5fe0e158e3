import { missing } from "../../support/programs.ts";
import { conformance } from "../conformance/suite.ts";
import { REDIS, RedisServer } from "./server.ts";

conformance({
  name: "Redis",
  skip: missing(REDIS),
  module: new URL("../../../src/backends/redis/index.ts", import.meta.url),
  shortTtlMs: 3_000,
  start: async () => {
    const server = await RedisServer.start({ password: "right-secret" });
    return {
      port: server.port,
      address: (port) => ({ url: `redis://:right-secret@127.0.0.1:${port}` }),
      wrongCredentials: { url: `redis://:wrong-secret@${server.address}`, secret: "wrong-secret" },
      // By default Redis saves its data when it shuts down, but not before a crash. persistence.integration.test.ts covers crashes.
      restart: () => server.cli("SHUTDOWN").then(() => server.restart()),
      stop: () => server.stop(),
    };
  },
});
