/** Tests the shares of traffic that each policy produces, in simulated time. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { murmur3 } from "../murmur3.ts";
import type { PlacementNode } from "../placement.ts";
import { ring } from "../ring.ts";
import { balancer } from "./balancer.ts";
import type { Balancer } from "./policy.ts";

const FIVE = "abcde".split("").map((id) => ({ id }));
type Respond = (now: number) => { ms: number; ok: boolean; cancelled?: boolean };
const healthy: Respond = (now) => ({ ms: 10 + (murmur3(`${now}`, 7) % 20), ok: true });
const FAULTS: Record<string, Respond> = {
  "fails at once": () => ({ ms: 1, ok: false }),
  "fails half of its calls": (now) => ({ ms: 1, ok: murmur3(`${now}`, 9) % 2 === 0 }),
  "hangs until the timeout": () => ({ ms: 10_000, ok: false }),
  "hangs until the caller cancels": () => ({ ms: 1_000, ok: true, cancelled: true }),
};

/** Starts a call every 10 ms, whether or not the earlier ones have ended. */
function run(pool: Balancer<PlacementNode>, ms: number, a = healthy, others = healthy) {
  const due = new Map<number, (() => void)[]>();
  const calls = [];
  for (let now = 0; now < ms; now++) {
    for (const end of due.get(now) ?? []) end();
    if (now % 10 !== 0) continue;
    const picked = pool.pick({ now, key: `${now}` });
    assert(picked !== null);
    const { id } = picked.instance;
    const outcome = (id === "a" ? a : others)(now);
    const end = now + outcome.ms;
    due.set(end, [...(due.get(end) ?? []), () => picked.ended({ ...outcome, now: end })]);
    calls.push({ now, id, failed: !outcome.ok || outcome.cancelled === true });
  }
  return calls;
}

function assertShare(calls: readonly { id: string }[], least: number, most: number): void {
  const share = calls.filter(({ id }) => id === "a").length / calls.length;
  assert(share >= least && share <= most, `a got ${share} of the calls`);
}

for (const policy of ["roundRobin", "smoothWeighted", "leastLoaded", "peakEwma", "consistentHash"] as const) {
  describe(policy, () => {
    function poolOf(nodes: readonly PlacementNode[]) {
      const pool = balancer({ policy, outliers: { adaptive: true }, slowStart: { windowMs: 20_000 } });
      pool.update(nodes, 0);
      return pool;
    }

    for (const [name, fault] of Object.entries(FAULTS)) {
      test(`an instance that ${name} costs under 2% of the calls, and returns after it recovers`, () => {
        const calls = run(poolOf(FIVE), 32_000, (now) => (now >= 1_000 && now < 21_000 ? fault : healthy)(now));
        const failed = calls.filter((call) => call.failed).length;
        assert(failed < 0.02 * 2_000, `${failed} of 2,000 failed`);
        assertShare(calls.slice(-500), 0.1, 0.35);
      });
    }

    test("if every instance fails, at least three of five stay in use", () => {
      const fail = FAULTS["fails at once"];
      const calls = run(poolOf(FIVE), 10_000, fail, fail);
      assert(FIVE.filter(({ id }) => calls.filter((call) => call.id === id).length > 100).length >= 3);
    });

    test("slow start ramps up a new instance", () => {
      const pool = poolOf(FIVE.slice(1));
      pool.update(FIVE, 0);
      const calls = run(pool, 30_000);
      assertShare(calls.slice(0, 400), 0.01, 0.06);
      assertShare(calls.slice(800, 1_200), 0.07, 0.16);
      assertShare(calls.slice(2_000), 0.15, 0.27);
    });

    if (policy === "roundRobin") return;
    test("a weight of 5% gets about 5% of the calls", () => {
      for (const ms of [1, 20, 200]) {
        const respond = () => ({ ms, ok: true });
        assertShare(run(poolOf([{ id: "a" }, { id: "b", weight: 19 }]), 20_000, respond, respond), 0.035, 0.065);
      }
    });
  });
}

describe("keys of consistentHash", () => {
  test("reach their owners under light load, and an exclusion moves them as a ring without that instance does", () => {
    const pool = balancer({ policy: "consistentHash" });
    pool.update(FIVE, 0);
    const [all, rest] = [ring(FIVE), ring(FIVE.slice(1))];
    for (const { now, id } of run(pool, 3_000)) {
      assert.equal(id, all.locate(`${now}`)?.id);
      const picked = pool.pick({ now, key: `${now}`, isExcluded: (node) => node.id === "a" });
      assert.equal(picked?.instance.id, rest.locate(`${now}`)?.id);
      picked?.ended({ now, ok: true });
    }
  });

  test("have a stable owner if the weights are too large for a ring", () => {
    const pool = balancer({ policy: "consistentHash" });
    pool.update(
      Array.from({ length: 33 }, (_, n) => ({ id: `${n}`, weight: 1_000 })),
      0,
    );
    const [one, other] = [0, 1].map((now) => pool.pick({ now, key: "k" })?.instance);
    assert(one !== undefined && one === other);
  });
});
