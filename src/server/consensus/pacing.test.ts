import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { engines } from "./engines.ts";
import { Cluster } from "./testing/cluster.ts";

/** The value of `maxSendDelayMs`. It is much longer than the simulated disk latency and the tick interval. */
const DELAY_MS = 200;

for (const [name, kind] of engines) {
  describe(`deferred replication (${name})`, () => {
    /** Starts a cluster with a fast and a slow follower, and lets the leader measure their round-trip times. */
    function start({ watchers = false, networkMs = 1 } = {}) {
      const voters = [1n, 2n, 3n];
      const cluster = new Cluster(kind, { seed: 1, voters, engine: { maxSendDelayMs: DELAY_MS } });
      const leader = cluster.elect();
      const [fast, slow] = voters.filter((id) => id !== leader) as [bigint, bigint];
      cluster.network.extraDelayMs = (from) => (from === slow ? 30 : 0) + (from === leader ? 0 : networkMs);
      const commit = (bytes = 1): void => {
        const call = cluster.propose(leader, new Uint8Array(bytes));
        cluster.runUntil(() => cluster.isCommitted(call), 2 * DELAY_MS, "a commit");
      };
      for (let i = 0; i < 20; i++) {
        commit();
        cluster.run(2 * DELAY_MS);
      }
      for (const peer of [fast, slow]) cluster.feed(leader, { type: "watchers", peer, present: watchers });
      const lag = (id: bigint): number => cluster.engine(leader).status.lastIndex - cluster.engine(id).status.lastIndex;
      return { cluster, leader, fast, slow, commit, lag };
    }

    it("commits with the faster follower, and updates the other after the delay", () => {
      const { cluster, fast, slow, commit, lag } = start();
      for (let i = 0; i < 3; i++) commit();
      assert.deepEqual([lag(fast), lag(slow)], [0, 3]);
      cluster.runUntil(() => cluster.haveConverged([fast, slow]), 1.5 * DELAY_MS, "all have applied");
    });

    it("defers for longer while commits keep coming, but for at most five times the delay", () => {
      const { cluster, slow, commit, lag } = start();
      const startedAt = cluster.time;
      do {
        commit();
        cluster.run(DELAY_MS / 4);
      } while (lag(slow) > 0 && cluster.time - startedAt < 10 * DELAY_MS);
      const delays = (cluster.time - startedAt) / DELAY_MS;
      assert.ok(delays >= 5 && delays < 6, `${delays}`);
    });

    it("falls back to the slower follower if the faster one stops responding", () => {
      const { cluster, fast, commit } = start();
      cluster.pause(fast);
      commit();
      const startedAt = cluster.time;
      commit();
      assert.ok(cluster.time - startedAt < DELAY_MS / 2);
    });

    it("updates a follower immediately when it forwards a read or a proposal", () => {
      const { cluster, leader, slow, commit } = start();
      commit();
      cluster.read(slow);
      cluster.runUntil(() => cluster.haveConverged([slow]), DELAY_MS / 2, "the read index is applied");
      const call = cluster.propose(leader, new Uint8Array(1));
      cluster.feed(leader, { type: "peerWaiting", peer: slow });
      cluster.runUntil(
        () => cluster.isCommitted(call) && cluster.haveConverged([slow]),
        DELAY_MS / 2,
        "the entry is applied",
      );
    });

    // Each case is a description, the options for `start`, and the entry size in bytes.
    const exceptions = [
      ["to followers with watchers", { watchers: true }, 1],
      ["on a slow network", { networkMs: DELAY_MS + 10 }, 1],
      ["to large entries", {}, 8_192],
    ] as const;
    for (const [description, setup, bytes] of exceptions) {
      it(`is not applied ${description}, so both followers receive the entry without delay`, () => {
        const { cluster, leader, fast, slow, lag } = start(setup);
        cluster.propose(leader, new Uint8Array(bytes));
        cluster.run(5);
        assert.deepEqual([lag(fast), lag(slow)], [0, 0]);
      });
    }
  });
}
