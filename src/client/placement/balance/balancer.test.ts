import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import type { PlacementNode } from "../placement.ts";
import { type BalancerOptions, balancer, type PolicyName } from "./balancer.ts";
import type { Balancer, PickResult } from "./policy.ts";

const POLICIES: readonly PolicyName[] = ["roundRobin", "smoothWeighted", "leastLoaded", "peakEwma", "consistentHash"];
const makeNodes = (...ids: string[]): PlacementNode[] => ids.map((id) => ({ id }));

function createBalancer(instances: readonly PlacementNode[], options: BalancerOptions): Balancer<PlacementNode> {
  const created = balancer(options);
  created.update(instances, 0);
  return created;
}

function assertPicked(picked: PickResult<PlacementNode> | null): PickResult<PlacementNode> {
  assert(picked !== null);
  return picked;
}

/** Makes `count` calls, each finishing before the next starts, and returns the IDs of the picked instances. */
function pickSequence(calls: Balancer<PlacementNode>, count: number, key?: string): string[] {
  return Array.from({ length: count }, (_, now) => {
    const picked = assertPicked(calls.pick(key === undefined ? { now } : { now, key }));
    picked.ended({ now, ok: true });
    return picked.instance.id;
  });
}

function countById(ids: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const id of ids) counts[id] = (counts[id] ?? 0) + 1;
  return counts;
}

describe("every policy", () => {
  for (const policy of POLICIES) {
    test(`${policy} picks only current instances that are not excluded, and returns null if there are none`, () => {
      const calls = createBalancer([], { policy });
      assert.equal(calls.pick({ now: 0 }), null);
      calls.update(makeNodes("a", "b", "c"), 0);
      for (let now = 0; now < 60; now++) {
        const { instance } = assertPicked(calls.pick({ now, key: `${now}`, isExcluded: ({ id }) => id === "b" }));
        assert.notEqual(instance.id, "b");
      }
      assert.equal(calls.pick({ now: 61, isExcluded: () => true }), null);
      calls.update(makeNodes("d"), 62);
      assert.equal(assertPicked(calls.pick({ now: 62 })).instance.id, "d");
    });

    test(`${policy} does not starve any instance`, () => {
      const calls = createBalancer(makeNodes("a", "b", "c", "d"), { policy });
      const ids = Array.from({ length: 400 }, (_, now) => {
        const picked = assertPicked(calls.pick({ now, key: `key ${now}` }));
        picked.ended({ now: now + 1, ok: true });
        return picked.instance.id;
      });
      for (const id of ["a", "b", "c", "d"])
        assert((countById(ids)[id] ?? 0) > 40, `${id}: ${countById(ids)[id]} of 400`);
    });

    test(`${policy} returns an instance's latest description after an update`, () => {
      const calls = createBalancer([{ id: "a", zone: "x" }], { policy });
      calls.update([{ id: "a", zone: "y" }], 1);
      assert.equal(assertPicked(calls.pick({ now: 2 })).instance.zone, "y");
    });
  }

  test("rejects invalid options with an error that names the option", () => {
    const assertRejected = (options: BalancerOptions, text: RegExp): void =>
      assert.throws(() => balancer(options), text);
    assertRejected({ policy: "best" as PolicyName }, /policy is "best": give "roundRobin"/);
    assertRejected({ outliers: { failures: 0 } }, /outliers.failures is 0/);
    assertRejected({ outliers: { baseMs: -1 } }, /outliers.baseMs is -1/);
    assertRejected({ outliers: { maxMs: 1 } }, /outliers.maxMs is 1/);
    assertRejected({ outliers: { mostPart: 2 } }, /outliers.mostPart is 2/);
    assertRejected({ slowStart: { windowMs: 0 } }, /slowStart.windowMs is 0/);
    assertRejected({ slowStart: { leastPart: 0 } }, /slowStart.leastPart is 0/);
    assert.throws(() => balancer().update([{ id: "a", weight: -1 }], 0), /the weight of node "a" is -1/);
  });
});

describe("round robin", () => {
  test("picks instances in ID order, and continues after the last picked ID when the instance list changes", () => {
    const calls = createBalancer(makeNodes("c", "a", "b"), { policy: "roundRobin" });
    assert.deepEqual(pickSequence(calls, 4), ["a", "b", "c", "a"]);
    calls.update(makeNodes("a", "c", "d"), 9);
    assert.deepEqual(pickSequence(calls, 4), ["c", "d", "a", "c"]);
  });
});

describe("smooth weighted round robin", () => {
  test("produces the same sequence as nginx", () => {
    const calls = createBalancer([{ id: "a", weight: 5 }, { id: "b" }, { id: "c" }], { policy: "smoothWeighted" });
    assert.deepEqual(pickSequence(calls, 14).join(""), "aabacaaaabacaa");
  });

  test("picks each instance as many times per round as its weight", async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: 1, max: 9 }), { minLength: 1, maxLength: 6 }), (weights) => {
        const calls = createBalancer(
          weights.map((weight, n) => ({ id: `${n}`, weight })),
          { policy: "smoothWeighted" },
        );
        const round = weights.reduce((sum, weight) => sum + weight, 0);
        for (let n = 0; n < 3; n++) {
          const counts = countById(pickSequence(calls, round));
          assert.deepEqual(
            weights.map((_, id) => counts[`${id}`]),
            weights,
          );
        }
      }),
    );
  });
});

describe("least loaded", () => {
  test("with equal weights, always picks an instance with the fewest calls in flight", async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat({ max: 9 }), { maxLength: 60 }), (steps) => {
        const calls = createBalancer(makeNodes("a", "b", "c"), { policy: "leastLoaded" });
        const pending: PickResult<PlacementNode>[] = [];
        const inFlight = (id: string): number => pending.filter(({ instance }) => instance.id === id).length;
        steps.forEach((step, now) => {
          if (step < 3 && pending.length > 0) {
            pending.splice(step % pending.length, 1)[0]?.ended({ now, ok: true });
            return;
          }
          const minInFlight = Math.min(...["a", "b", "c"].map(inFlight));
          const picked = assertPicked(calls.pick({ now }));
          assert.equal(inFlight(picked.instance.id), minInFlight);
          pending.push(picked);
        });
      }),
    );
  });

  test("an instance with twice the weight gets twice the calls", () => {
    const calls = createBalancer([{ id: "a", weight: 2 }, { id: "b" }], { policy: "leastLoaded" });
    const ids = Array.from({ length: 30 }, (_, now) => assertPicked(calls.pick({ now })).instance.id);
    assert.deepEqual(countById(ids), { a: 20, b: 10 });
  });

  test("reporting the end of a call twice counts only once", () => {
    const calls = createBalancer(makeNodes("a", "b"), { policy: "leastLoaded" });
    const first = assertPicked(calls.pick({ now: 0 }));
    const second = assertPicked(calls.pick({ now: 0 }));
    assert.notEqual(first.instance.id, second.instance.id);
    first.ended({ now: 1, ok: true });
    first.ended({ now: 1, ok: true });
    const third = assertPicked(calls.pick({ now: 2 }));
    assert.equal(third.instance.id, first.instance.id);
    assert.equal(assertPicked(calls.pick({ now: 2 })).instance.id, second.instance.id);
  });
});

describe("peak EWMA", () => {
  test("avoids the slower of two instances", () => {
    const calls = createBalancer(makeNodes("fast", "slow"), { policy: "peakEwma" });
    let now = 0;
    const counts = { fast: 0, slow: 0 };
    for (let n = 0; n < 500; n++) {
      const picked = assertPicked(calls.pick({ now }));
      const id = picked.instance.id as keyof typeof counts;
      counts[id]++;
      picked.ended({ now: now + (id === "fast" ? 1 : 50), ok: true });
      now += 60;
    }
    assert(counts.fast > 480, JSON.stringify(counts));
  });

  test("does not favour an instance that fails quickly", () => {
    const calls = createBalancer(makeNodes("a", "b", "c"), { policy: "peakEwma", seed: 3 });
    const picked: string[] = [];
    for (let now = 0; picked.length < 300;) {
      const call = assertPicked(calls.pick({ now }));
      const { id } = call.instance;
      picked.push(id);
      // Instance b fails only on even-numbered calls, an intermittent fault that outlier detection is unlikely to
      // catch.
      const fails = id === "b" && picked.length % 2 === 0;
      now += fails ? 1 : 20;
      call.ended({ now, ok: !fails });
    }
    assert.ok((countById(picked).b ?? 0) < 30, JSON.stringify(countById(picked)));
  });

  test("uses a slow instance again after its recorded latency has decayed", () => {
    const calls = createBalancer(makeNodes("a", "b"), { policy: "peakEwma" });
    for (let n = 0; n < 4; n++) {
      const picked = assertPicked(calls.pick({ now: n }));
      picked.ended({ now: n + (picked.instance.id === "a" ? 200 : 2), ok: true });
    }
    const ids: string[] = [];
    for (let now = 1_000; now < 200_000; now += 100) {
      const picked = assertPicked(calls.pick({ now }));
      ids.push(picked.instance.id);
      picked.ended({ now: now + 2, ok: true });
    }
    assert(ids.slice(0, 100).filter((id) => id === "a").length < 5);
    assert(ids.slice(-200).filter((id) => id === "a").length > 20);
  });

  test("counts calls in flight, so that no instance is flooded before its first response", () => {
    const calls = createBalancer(makeNodes("a", "b", "c", "d"), { policy: "peakEwma", seed: 3 });
    const counts = countById(Array.from({ length: 400 }, () => assertPicked(calls.pick({ now: 0 })).instance.id));
    for (const id of ["a", "b", "c", "d"]) assert((counts[id] ?? 0) > 60, JSON.stringify(counts));
  });

  test("the same seed produces the same picks", () => {
    const ids = (seed: number): string[] =>
      pickSequence(createBalancer(makeNodes("a", "b", "c"), { policy: "peakEwma", seed }), 30);
    assert.deepEqual(ids(5), ids(5));
    assert.notDeepEqual(ids(5), ids(6));
  });
});

describe("consistent hash", () => {
  test("a key stays on its instance when another instance is removed", () => {
    const calls = createBalancer(makeNodes("a", "b", "c", "d"), { policy: "consistentHash" });
    const owner = pickSequence(calls, 1, "user/7")[0] as string;
    assert.deepEqual(new Set(pickSequence(calls, 50, "user/7")), new Set([owner]));
    calls.update(
      makeNodes("a", "b", "c", "d").filter(({ id }) => id === owner || id !== (owner === "a" ? "b" : "a")),
      9,
    );
    assert.deepEqual(new Set(pickSequence(calls, 50, "user/7")), new Set([owner]));
  });

  test("a hot key spills over to other instances", () => {
    const calls = createBalancer(makeNodes("a", "b", "c", "d"), { policy: "consistentHash" });
    const counts = countById(
      Array.from({ length: 100 }, (_, now) => assertPicked(calls.pick({ now, key: "hot" })).instance.id),
    );
    for (const count of Object.values(counts)) assert(count <= 32, JSON.stringify(counts));
  });
});

describe("the caller's zone", () => {
  const instances = [
    { id: "a1", zone: "a" },
    { id: "a2", zone: "a" },
    { id: "b1", zone: "b" },
  ];

  test("is preferred until fewer than half of its instances are available", () => {
    const calls = createBalancer(instances, { policy: "roundRobin", zone: "a" });
    assert.deepEqual(countById(pickSequence(calls, 10)), { a1: 5, a2: 5 });
    const one = Array.from({ length: 6 }, () =>
      assertPicked(calls.pick({ now: 0, isExcluded: ({ id }) => id === "a1" })),
    );
    assert.deepEqual(countById(one.map(({ instance }) => instance.id)), { a2: 6 });
    const many = [...instances, { id: "a3", zone: "a" }];
    calls.update(many, 1);
    const few = Array.from({ length: 6 }, () =>
      assertPicked(calls.pick({ now: 0, isExcluded: ({ id }) => id < "a3" })),
    );
    assert.deepEqual(countById(few.map(({ instance }) => instance.id)), { a3: 3, b1: 3 });
  });

  test("does not prevent picks if it has no instances", () => {
    assert.equal(pickSequence(createBalancer(instances, { policy: "roundRobin", zone: "c" }), 3).length, 3);
  });
});

describe("outliers", () => {
  function fail(calls: Balancer<PlacementNode>, id: string, times: number, now: number): void {
    for (let n = 0; n < times; n++) {
      const picked = calls.pick({ now, isExcluded: (instance) => instance.id !== id });
      picked?.ended({ now, ok: false });
    }
  }

  test("ejects an instance after consecutive failures, for longer each time, and then readmits it", () => {
    const calls = createBalancer(makeNodes("a", "b", "c", "d"), {
      policy: "roundRobin",
      outliers: { failures: 3, baseMs: 1_000 },
    });
    const isPicked = (now: number): boolean =>
      Array.from({ length: 8 }, () => assertPicked(calls.pick({ now })).instance.id).includes("b");
    fail(calls, "b", 2, 0);
    assert(isPicked(0));
    fail(calls, "b", 1, 0);
    assert(!isPicked(999));
    assert(isPicked(1_000));
    fail(calls, "b", 3, 1_000);
    assert(!isPicked(2_999));
    assert(isPicked(3_000));
  });

  test("a success resets the count of consecutive failures", () => {
    const calls = createBalancer(makeNodes("a", "b"), { policy: "roundRobin", outliers: { failures: 2 } });
    for (let n = 0; n < 10; n++) {
      fail(calls, "a", 1, n);
      assertPicked(calls.pick({ now: n, isExcluded: ({ id }) => id !== "a" })).ended({ now: n, ok: true });
    }
    assert.deepEqual(countById(pickSequence(calls, 10)), { a: 5, b: 5 });
  });

  test("ejects at most the allowed fraction of instances, and never leaves none to pick", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 9 }), fc.constantFrom(0, 0.3, 0.5, 1), (count, mostPart) => {
        const ids = Array.from({ length: count }, (_, n) => `n${n}`);
        const outliers = { failures: 1, mostPart };
        const calls = createBalancer(makeNodes(...ids), { policy: "roundRobin", outliers, panicThreshold: 0 });
        for (const id of ids) fail(calls, id, 1, 0);
        const available = new Set(Array.from({ length: 40 }, () => assertPicked(calls.pick({ now: 1 })).instance.id));
        const ejected = Math.floor(count * mostPart);
        // If all instances are ejected, the balancer uses all of them.
        assert.equal(available.size, ejected === count ? count : count - ejected);
      }),
    );
  });

  test("by default, ignores ejections while less than half of the instances are healthy", () => {
    const calls = createBalancer(makeNodes("a", "b", "c", "d"), {
      policy: "roundRobin",
      outliers: { failures: 1, mostPart: 1 },
    });
    const used = () =>
      Object.keys(countById(Array.from({ length: 8 }, () => assertPicked(calls.pick({ now: 1 })).instance.id)));
    for (const id of "ab") fail(calls, id, 1, 0);
    assert.deepEqual(used().sort(), ["c", "d"]);
    fail(calls, "c", 1, 0);
    assert.deepEqual(used().sort(), ["a", "b", "c", "d"]);
  });
});

describe("slow start", () => {
  test("ramps a new instance up to its full share, while the initial instances start at full weight", () => {
    const calls = createBalancer(makeNodes("a"), { policy: "smoothWeighted", slowStart: { windowMs: 1_000 } });
    calls.update(makeNodes("a", "b"), 0);
    const share = (now: number): number =>
      countById(
        Array.from({ length: 220 }, () => {
          const picked = assertPicked(calls.pick({ now }));
          picked.ended({ now, ok: true });
          return picked.instance.id;
        }),
      ).b ?? 0;
    assert(Math.abs(share(0) - 20) <= 2, `${share(0)}`);
    assert(Math.abs(share(500) - 73) <= 3, `${share(500)}`);
    assert(Math.abs(share(1_000) - 110) <= 2, `${share(1_000)}`);
  });
});
