import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { engines } from "./engines.ts";
import { Cluster, type ClusterOptions } from "./testing/cluster.ts";

const SEEDS = [1, 2];
const NO_LIMIT = Number.POSITIVE_INFINITY;

const epochs = (cluster: Cluster): number[] => [...cluster.members.keys()].map((id) => cluster.engine(id).status.epoch);
const followers = (cluster: Cluster): bigint[] => [...cluster.members.keys()].filter((id) => id !== cluster.leader);
const suspicions = (cluster: Cluster): number =>
  cluster.notices.filter(({ notice }) => /has been silent/.test(notice.message)).length;

function pauseFor(cluster: Cluster, ids: bigint[], ms: number): void {
  for (const id of ids) cluster.pause(id);
  cluster.run(ms);
  for (const id of ids) cluster.resume(id);
}

/** Freezes the leader for longer than the election timeout, and returns how soon a successor committed an entry. */
function failover(cluster: Cluster): number {
  const { leader, time } = cluster;
  cluster.pause(leader);
  cluster.runUntil(() => cluster.leader !== leader && cluster.engine(cluster.leader).status.settled, 5_000, "a leader");
  const ms = cluster.time - time;
  cluster.run(1_000);
  cluster.resume(leader);
  return ms;
}

for (const [name, kind] of engines) {
  function start(seed: number, options: Partial<ClusterOptions> = {}): Cluster {
    const cluster = new Cluster(kind, {
      seed,
      voters: [1n, 2n, 3n],
      tickMs: 10,
      silenceLimitMs: () => 350,
      ...options,
    });
    cluster.elect();
    cluster.run(1_200 + 30 * seed);
    return cluster;
  }

  describe(`a silent leader (${name})`, () => {
    for (const size of [3, 5]) {
      for (const leaseReads of [false, true]) {
        it(`is replaced within 500 ms, repeatedly, with ${size} members${leaseReads ? " and lease reads" : ""}`, () => {
          const cluster = start(size, { voters: [1n, 2n, 3n, 4n, 5n].slice(0, size), engine: { leaseReads } });
          for (let round = 0; round < 3; round++) {
            const ms = failover(cluster);
            assert.ok(ms > 240 && ms < 500, `round ${round} took ${ms} ms`);
            cluster.run(1_200 + 30 * round);
          }
        });
      }
    }

    it("is replaced only after the election timeout if a quorum has no limit, but then promptly", () => {
      for (const seed of SEEDS) {
        let early = 0n;
        const cluster = start(seed, { silenceLimitMs: (id) => (id === early ? 350 : NO_LIMIT) });
        early = followers(cluster)[seed % 2] as bigint;
        // Only the member with a limit has this entry, so the other cannot win.
        cluster.cutBetween(cluster.leader, followers(cluster)[1 - (seed % 2)] as bigint);
        cluster.propose(cluster.leader, Uint8Array.of(1));
        cluster.run(10);
        const ms = failover(cluster);
        assert.ok(ms > 880 && ms < 1_150, `seed ${seed} took ${ms} ms`);
      }
    });

    it("keeps a lease that was promised before the limit was lowered", () => {
      let limitMs = NO_LIMIT;
      const cluster = start(1, { silenceLimitMs: () => limitMs, engine: { leaseReads: true } });
      limitMs = 350;
      assert.ok(failover(cluster) > 880);
    });

    it("is not suspected because of jitter of 50 ms in either direction", () => {
      const cluster = start(1);
      Object.assign(cluster.network, { minDelayMs: 0, maxDelayMs: 100 });
      cluster.run(10_000);
      assert.equal(suspicions(cluster), 0);
    });

    it("is not suspected by members that were paused along with it", () => {
      const cluster = start(1);
      const others = followers(cluster);
      cluster.pause(cluster.leader);
      pauseFor(cluster, others, 450);
      cluster.run(150);
      assert.equal(suspicions(cluster), 0);
    });

    it("stays if only one follower suspects it", () => {
      const cluster = start(1);
      const before = epochs(cluster);
      cluster.network.cutOneWay(cluster.leader, followers(cluster)[0] as bigint);
      cluster.run(900);
      cluster.heal();
      cluster.run(3_000);
      assert.deepEqual([suspicions(cluster), epochs(cluster)], [1, before]);
    });

    for (const size of [3, 5]) {
      it(`is not replaced for short pauses once a majority has seen one, with ${size} members`, () => {
        for (const [pauseMs, periodMs] of [
          [500, 2_000],
          [700, 5_000],
          [850, 10_000],
        ]) {
          const cluster = start(size, { voters: [1n, 2n, 3n, 4n, 5n].slice(0, size) });
          const leaders = [cluster.leader];
          for (let round = 0; round < 4; round++) {
            pauseFor(cluster, [cluster.leader], pauseMs);
            cluster.run(periodMs - pauseMs);
            if (cluster.leader !== leaders.at(-1)) leaders.push(cluster.leader);
          }
          // Each election teaches at least the paused leader and its successor.
          assert.ok(leaders.length >= 2 && leaders.length <= (size + 1) / 2, `${pauseMs} ms every ${periodMs} ms`);
        }
      });
    }

    it("is replaced within 500 ms again once a false suspicion is 80 s old", () => {
      const cluster = start(1);
      pauseFor(cluster, [cluster.leader], 700);
      cluster.run(80_000);
      assert.ok(failover(cluster) < 500);
    });

    it("is given more time after it has paused, until its timing has been regular for long", () => {
      const cluster = start(1);
      for (const ms of [230, 330, 500]) {
        pauseFor(cluster, [cluster.leader], ms);
        cluster.run(200);
      }
      assert.equal(suspicions(cluster), 0);
      cluster.run(45_000);
      assert.ok(failover(cluster) < 500);
    });
  });
}
