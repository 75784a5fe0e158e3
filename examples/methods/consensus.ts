// Kills the leader of a cluster while clients are writing, once with each consensus engine.
import { connect, type RemoteStore } from "quorate";
import { startCluster } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { until } from "./support/until.ts";

for (const engine of ["raft", "paxos", "zab"]) {
  await using demo = new Demo();
  const members = await startCluster(demo, engine);
  const urls = members.map(({ url }) => url);
  await using q = await connect(urls, { defaults: "0.6" });
  console.log(`${engine}: 3 members, and 4 writers that each increment a counter 50 times`);

  await q.counter("visits").get({ timeoutMs: 60_000 });
  const leader = await until("a leader", async () => {
    const status = await (q.store as RemoteStore).clusterStatus();
    const elected = status.members.find(({ id }) => id === status.leader);
    return members.find(({ name }) => name === elected?.name);
  });

  let acknowledged = 0;
  const write = async (): Promise<void> => {
    for (let n = 0; n < 50; n++) {
      await q.counter("visits").add();
      if (++acknowledged !== 100) continue;
      await kill(leader.process);
      console.log("  killed the leader after 100 increments");
    }
  };
  await Promise.all([write(), write(), write(), write()]);
  console.log(`  ${acknowledged} increments acknowledged, and the counter is ${await q.counter("visits").get()}`);

  await leader.restart();
  await using restarted = await connect(leader.url, { defaults: "0.6" });
  console.log(
    `  restarted the former leader, which reads ${await restarted.counter("visits").get({ timeoutMs: 60_000 })}`,
  );
}
