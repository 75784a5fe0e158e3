import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { soak } from "../messages/soak.ts";
import { RABBITMQ, RabbitServer } from "./server.ts";

test("no confirmed message is lost while each of three nodes is killed", { skip: missing(RABBITMQ) }, async (t) => {
  const nodes = await RabbitServer.cluster(3);
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  const isFormed = async () => assert.equal(await nodes[0]?.evaluate("length(rabbit_nodes:list_running())"), "3");
  await eventually("all three nodes run in one cluster", isFormed, { withinMs: 30_000, everyMs: 500 });
  const report = await soak({
    kind: "queue",
    module: new URL("../../../src/client/backends/rabbitmq/index.ts", import.meta.url),
    url: `amqp://${nodes.map(({ port }) => `127.0.0.1:${port}`).join(",")}`,
    options: { connectTimeoutMs: 60_000 },
    faults: nodes.flatMap((node) => [() => node.kill(), () => node.start()]),
  });
  t.diagnostic(JSON.stringify(report));
});
