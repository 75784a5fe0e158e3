import assert from "node:assert/strict";
import { test } from "node:test";
import { engines } from "../consensus/engines.ts";
import { decodeForward } from "./forward-frame.ts";
import type { ReplicaOptions } from "./options.ts";
import { SilenceLimits } from "./silence-limits.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const SILENCE = { minMs: 350, heartbeatMs: 100 };
const IDS = [1n, 2n, 3n];

/** Isolates the leader, and returns how long a write that a follower has forwarded to it takes. */
async function writeOutage(cluster: TestCluster): Promise<number> {
  const leader = await cluster.leader();
  const startedAt = cluster.clock.now();
  cluster.network.isolate(leader);
  assert.equal((await cluster.run(leader === 1n ? 2n : 1n, put("a", "1"))).type, "put");
  const ms = cluster.clock.now() - startedAt;
  // A leader that returns within the election timeout would teach the others to wait longer.
  await cluster.timeline.run(1_000);
  cluster.network.heal();
  await cluster.timeline.run(300);
  return ms;
}

for (const [name, engine] of engines) {
  test(`a write forwarded to a lost leader takes under 500 ms, also after members restart (${name})`, async () => {
    const cluster = await TestCluster.bootstrap(IDS, { engine, silence: () => SILENCE });
    const leader = await cluster.leader();
    for (const id of IDS.filter((other) => other !== leader)) {
      cluster.crash(id);
      await cluster.start(id);
      await cluster.timeline.run(300);
    }
    for (let round = 0; round < 3; round++) assert.ok((await writeOutage(cluster)) < 500, `round ${round}`);
  });
}

test("followers wait for the election timeout if the leader or a follower has no limit", async () => {
  for (const without of IDS) {
    const cluster = await TestCluster.bootstrap(IDS, { silence: (id) => (id === without ? null : SILENCE) });
    await cluster.leader();
    await cluster.timeline.run(300);
    assert.ok((await writeOutage(cluster)) > 880, `member ${without}`);
  }
});

test("a leader withdraws its limit when it replicates a large entry", async () => {
  const cluster = await TestCluster.bootstrap(IDS, { silence: () => SILENCE });
  await cluster.run(await cluster.leader(), put("large", "x".repeat(500_000)));
  assert.ok((await writeOutage(cluster)) > 880);
});

test("the limit grows with the data, and is announced only on a change, in a frame that is no batch or hint", () => {
  const frames: Uint8Array[] = [];
  const steps: unknown[] = [];
  const options = {
    memberId: 1n,
    tickMs: 10,
    environment: {},
    engine: { status: { role: "leader", epoch: 4, membership: { voters: [1n, 2n], outgoing: [] } } },
    transport: { send: (_to, _group, _kind, pieces) => frames.push(...pieces) > 0 },
  } as ReplicaOptions;
  const leader = new SilenceLimits(options, SILENCE, () => {});
  const follower = new SilenceLimits(options, SILENCE, (input) => steps.push(input));
  follower.tick(0, { keyCount: 0, liveBytes: 0 });
  frames.length = 0;
  for (const keyCount of [0, 10_000, 200_000, 200_001]) leader.tick(0, { keyCount, liveBytes: 110 * keyCount });
  for (const frame of frames) {
    const message = decodeForward(frame);
    assert.ok(message !== null && "limitMs" in message);
    follower.receive(1n, message);
  }
  assert.deepEqual(frames[0], Uint8Array.of(4, 0, 0, 0, 0, 0, 0, 0, 94, 1, 0, 0));
  const input = { type: "silenceLimit", leader: 1n, epoch: 4 };
  assert.deepEqual(steps, [
    { ...input, limitMs: 350 },
    { ...input, limitMs: 450 },
  ]);
});
