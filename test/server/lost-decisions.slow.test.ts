/** A recovery that may have lost commit decisions sets the coordinator's log aside, with real members on simulated disks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { engines } from "../../src/server/consensus/engines.ts";
import { rebuild } from "../../src/server/member/repair/rebuild.ts";
import { salvage } from "../../src/server/member/repair/salvage.ts";
import { writeMember } from "../../src/server/member/repair/write-member.ts";
import { cluster, FORCE } from "./simulated-cluster.ts";

const ID = "0123456789abcdef";
const OWN = ["txn/realm", "txn/slot/1"];
const ASIDE = [`txn/restored/${ID}`, `txn/restored/${ID}/slot/1`];
const logOf = (member) => member.keys.filter((key) => key.startsWith("txn/"));

async function stoppedCluster() {
  const { sim, a, b, c } = await cluster({});
  for (const key of OWN) await a.put(key, ID);
  await sim.timeline.run(2_000);
  for (const { machine } of [a, b, c]) machine.kill();
  return { sim, a, members: [a, b, c] };
}

test("--force-new-cluster sets the log aside if it removes voters, and not if it removes only a learner", async () => {
  const { sim, a } = await stoppedCluster();
  await a.restart(FORCE);
  assert.deepEqual(logOf(a), ASIDE);
  assert.match(a.log.join("\n"), /stay in doubt/);
  for (const key of OWN) await a.put(key, "f".repeat(16));
  await a.add("d", true);
  await sim.timeline.run(2_000);
  await a.restart(FORCE);
  assert.deepEqual(logOf(a), [...OWN, ...ASIDE].sort());
});

for (const [inputs, isComplete, expected] of [
  [1, false, ASIDE],
  [3, true, OWN],
] as const) {
  test(`a repair from ${inputs} of 3 directories ${isComplete ? "keeps the log" : "sets the log aside"}`, async () => {
    const { sim, a, members } = await stoppedCluster();
    const directories = members.slice(0, inputs).map(({ machine: { disk } }, n) => {
      for (const path of disk.files.filter((file) => /^\/?data\//.test(file)))
        a.machine.disk.place(`/input${n}/${path}`, Buffer.from(disk.contentOf(path)));
      return `/input${n}/data`;
    });
    const environment = sim.boot(a.machine);
    const salvaged = await sim.until(salvage(environment.disk, engines, directories));
    const rebuilt = rebuild(salvaged, { skipMissing: false });
    await sim.until(writeMember(environment, "/repaired", salvaged, rebuilt, () => 5_000));
    await a.restart({ dataDir: "/repaired" });
    assert.deepEqual([rebuilt.isComplete, logOf(a)], [isComplete, expected]);
  });
}
