/** Leadership priorities under continuous writes, on every engine. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { engines } from "./engines.ts";
import { Cluster } from "./testing/cluster.ts";

const PREFERRED = 3n;

for (const [name, kind] of engines) {
  /** Starts the preferred member in a running cluster, and writes for 10 s. */
  function run(roundTripMs: (elapsedMs: number) => number, diskDelayMs = 5, maxInflightMessages = 256) {
    const cluster = new Cluster(kind, {
      seed: 1,
      voters: [1n, 2n, PREFERRED],
      engine: { maxInflightMessages, maxInflightBytes: 1 << 20 },
      perMember: (id) => ({ priority: id === PREFERRED ? 1 : 0 }),
    });
    cluster.crash(PREFERRED);
    let leader = cluster.elect();
    const start = cluster.time;
    cluster.network.extraDelayMs = (from, to) =>
      from === PREFERRED || to === PREFERRED ? roundTripMs(cluster.time - start) / 2 : 0;
    cluster.start(PREFERRED);
    cluster.member(PREFERRED).diskDelayMs = diskDelayMs;
    const calls = Array.from({ length: 200 }, () => {
      cluster.run(50);
      leader = cluster.leader || leader;
      return cluster.propose(leader, new Uint8Array(600));
    });
    cluster.run(500);
    return { leads: leader === PREFERRED, refused: calls.filter((call) => !cluster.isCommitted(call)).length };
  }

  describe(`a preferred member (${name})`, () => {
    for (const ms of [95, 200, 350]) {
      it(`takes over at a round trip of ${ms} ms`, () => {
        const { leads, refused } = run(() => ms);
        assert.ok(leads);
        assert.ok(refused * 50 <= 6 * ms, `${refused} writes were refused`);
      });
    }

    const unfit = {
      "its link's queue grows": () => run((elapsedMs) => 20 + elapsedMs / 10),
      "it receives fewer entries than are written": () => run(() => 200, 5, 3),
      "it falls behind repeatedly": () => run((elapsedMs) => (elapsedMs % 2_000 < 1_000 ? 20 : 900)),
      "its disk is slow": () => run(() => 0, 300),
      "it is too distant for a transfer": () => run(() => 700),
    };
    for (const [reason, result] of Object.entries(unfit)) {
      it(`neither leads nor interrupts writes if ${reason}`, () => {
        assert.deepEqual(result(), { leads: false, refused: 0 });
      });
    }
  });
}
