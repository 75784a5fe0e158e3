// Loses the response to a write, and kills the leader before the client knows the outcome, once with each consensus engine.
import { connect, type RemoteStore } from "quorate";
import { checkEqual } from "./support/check.ts";
import { startCluster } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { Network } from "./support/network.ts";
import { until } from "./support/until.ts";

for (const engine of ["raft", "paxos", "zab"]) {
  await using demo = new Demo();
  const members = await startCluster(demo, engine);
  const urls = members.map(({ url }) => url);
  // The writers' connections will fail. The observer has its own, to show what the cluster has stored.
  using network = new Network();
  await using q = await connect(await Promise.all(urls.map((url) => network.route(url))));
  await using observer = await connect(urls);
  const stored = (): Promise<bigint> => observer.counter("visits").get({ timeoutMs: 60_000 });
  console.log(`${engine}: 3 members, and 4 writers that each increment a counter 50 times`);

  const visits = q.counter("visits");
  let acknowledged = 0n;
  const write = async (): Promise<void> => {
    for (let n = 0; n < 25; n++) {
      await visits.add();
      acknowledged++;
    }
  };
  await visits.get({ timeoutMs: 60_000 });
  await Promise.all([write(), write(), write(), write()]);

  const leader = await until("a leader", async () => {
    const status = await (observer.store as RemoteStore).clusterStatus();
    const elected = status.members.find(({ id }) => id === status.leader);
    return members.find(({ name }) => name === elected?.name);
  });

  const fail = async (): Promise<void> => {
    const applied = await until("an increment to be applied", async () => {
      const value = await stored();
      return value > 100n && value;
    });
    console.log(`  lost a response: ${acknowledged} increments acknowledged, but the counter is ${applied}`);
    // The four writers share a client, so their increments share a request.
    checkEqual("increments that were applied but not acknowledged", applied - acknowledged, 4n);
    await kill(leader.process);
    network.heal();
    console.log("  killed the leader while their outcome was unknown");
  };
  // Every request writes a key under this prefix, from which the client can learn that it was applied.
  network.loseResponsesAfter("counter/visits//writer/");
  await Promise.all([write(), write(), write(), write(), fail()]);
  const total = await stored();
  console.log(`  ${acknowledged} increments acknowledged, and the counter is ${total}`);
  checkEqual("the counter", total, acknowledged);

  await leader.restart();
  await using restarted = await connect(leader.url);
  const recovered = await restarted.counter("visits").get({ timeoutMs: 60_000 });
  console.log(`  restarted the former leader, which reads ${recovered}`);
  checkEqual("the counter on the former leader", recovered, acknowledged);
}
