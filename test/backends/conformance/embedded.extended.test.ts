import { startEmbedded } from "./embedded-server.ts";
import { conformance } from "./suite.ts";

conformance({
  name: "the embedded store",
  module: new URL("../../../src/api/connect.ts", import.meta.url),
  shortTtlMs: 3_000,
  start: startEmbedded,
});
