import { test } from "node:test";
import { missing } from "../../support/programs.ts";
import { contend } from "../conformance/contention.ts";
import { REDIS, type RedisServer } from "./server.ts";
import { RedisCluster, untilOutput } from "./topologies.ts";

const NAMES = ["invoice/42", "a}b"];

test("8 processes contend for locks while a Redis Cluster gains a node and reshards", {
  skip: missing(REDIS),
}, async (t) => {
  await using cluster = await RedisCluster.start(3);
  const moveLocksTo = async (target: RedisServer): Promise<void> => {
    for (const name of NAMES) {
      const { owner } = await cluster.locate(name);
      if (owner === target) continue;
      await owner.cli("CONFIG", "RESETSTAT");
      const migration = await cluster.migrate(name, target);
      // Keep the lock key and its wait queue on different nodes until a contender has received a TRYAGAIN or ASK reply.
      await migration.moveKeys(1);
      await untilOutput(owner, "INFO errorstats", /TRYAGAIN|ASK/);
      await migration.finish();
    }
  };
  const { acquisitions } = await contend({
    module: new URL("../../../src/backends/redis/index.ts", import.meta.url),
    url: cluster.url,
    options: { sessionTtlMs: 30_000 },
    names: NAMES,
    faults: [async () => moveLocksTo(await cluster.addNode()), ...cluster.nodes.map((node) => () => moveLocksTo(node))],
  });
  t.diagnostic(`${acquisitions} acquisitions`);
});
