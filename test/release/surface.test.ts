/** Every export, subcommand, flag, route, metric and protobuf field of a release still exists. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { output } from "../support/programs.ts";
import { CURRENT, checkOut, FIXTURES, missingHistory, releases } from "./releases.ts";
import { Server } from "./server.ts";
import { commandsOf, exportsOf, metricsOf, servedRoutes } from "./surface.ts";

let server: Server;
let metrics: string[];
before(async () => {
  server = await Server.create();
  await server.start(CURRENT);
  metrics = await metricsOf(server);
});
after(() => server?.kill());

for (const release of releases()) {
  describe(`the interfaces of ${release}`, { timeout: 600_000 }, () => {
    const lines = readFileSync(join(FIXTURES, release, "surface.txt"), "utf8").split(/\r?\n/);
    const released = (kind: string): string[] => lines.filter((line) => line.startsWith(`${kind} `));

    function assertKept(kind: string, current: readonly string[]): void {
      assert.notEqual(released(kind).length, 0);
      const removed = released(kind).filter((line) => !current.includes(line));
      assert.deepEqual(removed, []);
    }

    test("all exports still exist", async () => assertKept("export", await exportsOf(CURRENT)));

    test("all subcommands, arguments and flags still exist", async () => assertKept("cli", await commandsOf(CURRENT)));

    test("all HTTP routes, gRPC methods and metrics still exist", async () => {
      assertKept("metric", metrics);
      assertKept("route", await servedRoutes(server, released("route")));
      const unknown = ["route GET /none", "route POST /v3/kv/none", "route gRPC /etcdserverpb.KV/None"];
      assert.deepEqual(await servedRoutes(server, unknown), []);
    });

    test("all protobuf messages and fields still exist", { skip: missingHistory(release) }, async () => {
      const against = checkOut(release, ["proto", "buf.yaml"]);
      await output(join(CURRENT, "node_modules/.bin/buf"), ["breaking", CURRENT, "--against", against]);
    });
  });
}
