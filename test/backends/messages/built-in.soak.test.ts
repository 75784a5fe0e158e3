import { test } from "node:test";
import { startEmbedded } from "../conformance/embedded-server.ts";
import { soak } from "./soak.ts";

const module = new URL("../../../src/api/connect.ts", import.meta.url);

for (const kind of ["queue", "topic"] as const) {
  test(`the built-in ${kind} loses no confirmed message when the server restarts and a consumer is killed`, async (t) => {
    const server = await startEmbedded();
    t.after(() => server.stop());
    const { url } = server.address(server.port);
    t.diagnostic(JSON.stringify(await soak({ kind, module, url, messages: 5_000, faults: [() => server.restart()] })));
  });
}
