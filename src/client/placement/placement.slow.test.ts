import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { QuorateError } from "../../errors.ts";
import { locateBounded } from "./bounded-load.ts";
import { bucketOf, jump } from "./jump.ts";
import { hashUint32, murmur3, murmur53 } from "./murmur3.ts";
import { type Placement, type PlacementNode, weightOf } from "./placement.ts";
import { rendezvous } from "./rendezvous.ts";
import { replicas } from "./replicas.ts";
import { ring } from "./ring.ts";

const KEYS = Array.from({ length: 20_000 }, (_, n) => `key/${n}`);
const makeNodes = (count: number): PlacementNode[] => Array.from({ length: count }, (_, n) => ({ id: `node-${n}` }));

function countKeysByNode(placement: Placement, keys: readonly string[] = KEYS): Map<string, number> {
  const counts = new Map(placement.nodes.map(({ id }) => [id, 0]));
  for (const key of keys) {
    const id = placement.locate(key)?.id ?? "";
    counts.set(id, (counts.get(id) ?? 0) + 1);
  }
  return counts;
}

describe("MurmurHash3", () => {
  test("matches the published test vectors (SMHasher and its users)", () => {
    const known: readonly (readonly [string, number, number])[] = [
      ["", 0, 0],
      ["", 1, 0x514e28b7],
      ["", 0xffffffff, 0x81f16f39],
      ["test", 0, 0xba6bd213],
      ["test", 0x9747b28c, 0x704b81dc],
      ["Hello, world!", 0, 0xc0363e43],
      ["Hello, world!", 0x9747b28c, 0x24884cba],
      ["The quick brown fox jumps over the lazy dog", 0, 0x2e4ff723],
      ["aaa", 0x9747b28c, 0x283e0130],
      ["ππππππππ", 0x9747b28c, 0xd58063c1],
    ];
    for (const [text, seed, value] of known) {
      assert.equal(murmur3(text, seed), value, `wrong hash for ${text} with seed ${seed}`);
      assert.equal(murmur3(new TextEncoder().encode(text), seed), value);
    }
  });

  test("hashUint32 equals the hash of the number's four bytes", async () => {
    await fc.assert(
      fc.property(fc.nat(0xffffffff), fc.nat(0xffffffff), (value, seed) => {
        const bytes = new Uint8Array(new Uint32Array([value]).buffer);
        assert.equal(hashUint32(value, seed), murmur3(bytes, seed));
      }),
    );
  });

  test("murmur53 returns a non-negative integer below 2^53 for keys of any length", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "binary", maxLength: 3_000 }), fc.nat(), (key, seed) => {
        const value = murmur53(key, seed);
        assert(Number.isSafeInteger(value) && value >= 0 && value < 2 ** 53);
      }),
    );
  });
});

const ALGORITHMS = { ring: (nodes: readonly PlacementNode[]) => ring(nodes), rendezvous, jump };
for (const [name, createPlacement] of Object.entries(ALGORITHMS)) {
  describe(name, () => {
    test("keys are spread evenly", () => {
      for (const count of [2, 3, 10, 50]) {
        const fair = KEYS.length / count;
        for (const [id, share] of countKeysByNode(createPlacement(makeNodes(count)))) {
          assert(
            Math.abs(share - fair) < 0.3 * fair,
            `node ${id} (one of ${count} nodes) has ${share} keys, expected about ${fair}`,
          );
        }
      }
    });

    test("removing the last node moves only its own keys, at most its fair share plus 5% of all keys", () => {
      for (const count of [2, 3, 10, 50]) {
        const before = createPlacement(makeNodes(count));
        const after = createPlacement(makeNodes(count - 1));
        const removed = `node-${count - 1}`;
        let moved = 0;
        for (const key of KEYS) {
          const from = before.locate(key)?.id;
          const to = after.locate(key)?.id;
          if (from === to) continue;
          assert.equal(from, removed, `${key} moved from ${from} to ${to}`);
          moved++;
        }
        assert(
          moved <= KEYS.length / count + 0.05 * KEYS.length,
          `${moved} of ${KEYS.length} keys moved when one of ${count} nodes was removed`,
        );
      }
    });

    test("the preference order starts with the key's owner and lists each node once", () => {
      for (const count of [0, 1, 2, 7]) {
        const placement = createPlacement(makeNodes(count));
        for (const key of KEYS.slice(0, 200)) {
          const order = [...placement.preference(key)].map(({ id }) => id);
          assert.equal(order[0], placement.locate(key)?.id);
          assert.deepEqual([...order].sort(), placement.nodes.map(({ id }) => id).sort());
        }
      }
    });

    test("a string and its UTF-8 bytes map to the same node", () => {
      const placement = createPlacement(makeNodes(9));
      for (const key of KEYS.slice(0, 100)) {
        assert.equal(placement.locate(new TextEncoder().encode(key)), placement.locate(key));
      }
    });

    test("an empty placement returns no node for a key", () => {
      assert.equal(createPlacement([]).locate("a"), null);
      assert.deepEqual(replicas(createPlacement([]), "a", 3), []);
      assert.equal(
        locateBounded(createPlacement([]), "a", () => 0),
        null,
      );
    });

    test("rejects invalid nodes with an error that names the problem", () => {
      const assertRejected = (nodes: PlacementNode[], text: RegExp): void =>
        assert.throws(
          () => createPlacement(nodes),
          (error) => error instanceof QuorateError && error.code === "INVALID_ARGUMENT" && text.test(error.message),
        );
      assertRejected([{ id: "" }], /the id of a node is "": give a non-empty string/);
      assertRejected([{ id: "a" }, { id: "a" }], /two nodes have the id "a"/);
      for (const weight of [0, -1, Number.NaN, Number.POSITIVE_INFINITY, 1_001]) {
        assertRejected([{ id: "b", weight }], /the weight of node "b" is/);
      }
    });
  });
}

const ORDER_INDEPENDENT = { ring: (nodes: readonly PlacementNode[]) => ring(nodes, { points: 2_048 }), rendezvous };
for (const [name, createPlacement] of Object.entries(ORDER_INDEPENDENT)) {
  describe(`${name}, with nodes in any order`, () => {
    test("the order of the nodes does not affect placement", async () => {
      await fc.assert(
        fc.property(fc.shuffledSubarray(makeNodes(8), { minLength: 1 }), (nodes) => {
          const sorted = [...nodes].sort((a, b) => (a.id < b.id ? -1 : 1));
          const [one, other] = [createPlacement(nodes), createPlacement(sorted)];
          for (const key of KEYS.slice(0, 300)) assert.equal(one.locate(key)?.id, other.locate(key)?.id);
        }),
        { numRuns: 30 },
      );
    });

    test("removing any node leaves the preference order of the other nodes unchanged", () => {
      const nodes = makeNodes(10);
      const before = createPlacement(nodes);
      for (const { id: removed } of nodes) {
        const after = createPlacement(nodes.filter(({ id }) => id !== removed));
        for (const key of KEYS.slice(0, 2_000)) {
          const order = [...before.preference(key)].map(({ id }) => id).filter((id) => id !== removed);
          assert.deepEqual(
            [...after.preference(key)].map(({ id }) => id),
            order,
          );
        }
      }
    });

    test("each node's share of the keys is proportional to its weight", () => {
      const nodes = [1, 2, 3, 0.5].map((weight, n) => ({ id: `n${n}`, weight }));
      const counts = countKeysByNode(createPlacement(nodes));
      for (const { id, weight } of nodes) {
        const fair = (KEYS.length * weight) / 6.5;
        assert(
          Math.abs((counts.get(id) ?? 0) - fair) < 0.25 * fair,
          `${id} has ${counts.get(id)} keys instead of ${fair}`,
        );
      }
    });

    test("increasing a node's weight moves keys only to that node", () => {
      const before = createPlacement(makeNodes(6));
      const after = createPlacement(makeNodes(6).map((node) => (node.id === "node-2" ? { ...node, weight: 2 } : node)));
      for (const key of KEYS) {
        const to = after.locate(key)?.id;
        if (before.locate(key)?.id !== to) assert.equal(to, "node-2");
      }
    });
  });
}

describe("clusters of random size and weights", () => {
  const SAMPLE_KEYS = KEYS.slice(0, 4_000);
  /** Generates node weights from 1 to 4, and the index of the node to remove. */
  const settings = fc
    .array(fc.integer({ min: 1, max: 4 }), { minLength: 2, maxLength: 40 })
    .chain((weights) => fc.tuple(fc.constant(weights), fc.nat({ max: weights.length - 1 })));

  // With the default of 256 points, the imbalance between two nodes occasionally exceeds 5% of all keys.
  const algorithms = { ring: (nodes: readonly PlacementNode[]) => ring(nodes, { points: 1_024 }), rendezvous };
  for (const [name, createPlacement] of Object.entries(algorithms)) {
    test(`${name}: removing a node moves only its own keys, at most its fair share plus 5% of all keys`, async () => {
      await fc.assert(
        fc.property(settings, ([weights, leaving]) => {
          const nodes = weights.map((weight, n) => ({ id: `10.0.0.${n}:8080`, weight }));
          const removed = nodes[leaving];
          const remaining = nodes.filter((node) => node !== removed).reverse();
          const [all, fewer] = [createPlacement(nodes), createPlacement(remaining)];
          let moved = 0;
          for (const key of SAMPLE_KEYS) {
            const [owner, other] = [all.locate(key), fewer.locate(key)];
            if (owner?.id === other?.id) continue;
            // By symmetry, this also shows that adding a node moves keys only to that node.
            assert.equal(owner?.id, removed?.id, `${key} moved from ${owner?.id} to ${other?.id}`);
            moved++;
          }
          const share = (removed?.weight ?? 0) / weights.reduce((sum, weight) => sum + weight, 0);
          assert(
            moved <= (share + 0.05) * SAMPLE_KEYS.length,
            `${moved} of ${SAMPLE_KEYS.length} moved; its share is ${share}`,
          );
        }),
        { numRuns: 15 },
      );
    });
  }

  test("ring: each node's share of the keys is proportional to its weight", async () => {
    await fc.assert(
      fc.property(settings, ([weights]) => {
        const nodes = weights.map((weight, n) => ({ id: `10.0.0.${n}:8080`, weight }));
        const counts = countKeysByNode(ring(nodes), SAMPLE_KEYS);
        const sum = weights.reduce((total, weight) => total + weight, 0);
        for (const { id, weight } of nodes) {
          const fair = (SAMPLE_KEYS.length * weight) / sum;
          const deviation = Math.abs((counts.get(id) ?? 0) - fair);
          // Allow for sampling noise, which dominates when a node's share is small.
          assert(
            deviation <= Math.max(fair / 3, 5 * Math.sqrt(fair)),
            `${id} has ${counts.get(id)} keys instead of ${fair}`,
          );
        }
      }),
      { numRuns: 15 },
    );
  });
});

describe("jump hash buckets", () => {
  test("match the paper's 64-bit reference implementation", async () => {
    const paper = (key: bigint, buckets: number): number => {
      let [b, j, state] = [-1, 0, key];
      while (j < buckets) {
        b = j;
        state = BigInt.asUintN(64, state * 2862933555777941757n + 1n);
        j = Math.floor((b + 1) * (2 ** 31 / (Number(state >> 33n) + 1)));
      }
      return b;
    };
    await fc.assert(
      fc.property(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), fc.integer({ min: 0, max: 5_000 }), (key, buckets) => {
        assert.equal(bucketOf(Number(key & 0xffffffffn), Number(key >> 32n), buckets), paper(key, buckets));
      }),
    );
  });

  test("weighted nodes are rejected", () => {
    assert.throws(() => jump([{ id: "a", weight: 2 }]), /jump hashing does not support weights: use ring/);
  });
});

describe("ring", () => {
  test("rejects invalid options with an error that names the problem", () => {
    for (const points of [0, -1, 1.5, 10_001])
      assert.throws(() => ring(makeNodes(1), { points }), /^QuorateError: ring: points is/);
    for (const seed of [-1, 0.5, 2 ** 32])
      assert.throws(() => ring(makeNodes(1), { seed }), /^QuorateError: ring: seed is/);
    const heavy = Array.from({ length: 40 }, (_, n) => ({ id: `${n}`, weight: 1_000 }));
    assert.throws(() => ring(heavy), /would have 10240000 points/);
  });

  test("a different seed places most keys on different nodes", () => {
    const [one, other] = [ring(makeNodes(10)), ring(makeNodes(10), { seed: 1 })];
    const same = KEYS.filter((key) => one.locate(key)?.id === other.locate(key)?.id).length;
    assert(same < KEYS.length / 5, `${same} of ${KEYS.length} keys map to the same node with both seeds`);
  });
});

describe("replicas", () => {
  test("are on distinct nodes, and use every zone before repeating one", async () => {
    const node = fc.record({ zone: fc.option(fc.constantFrom("x", "y", "z"), { nil: undefined }) });
    await fc.assert(
      fc.property(
        fc.array(node, { maxLength: 9 }),
        fc.integer({ min: 1, max: 6 }),
        fc.string(),
        (zones, count, key) => {
          const nodes = zones.map(({ zone }, n) => (zone === undefined ? { id: `n${n}` } : { id: `n${n}`, zone }));
          const placement = ring(nodes, { points: 16 });
          const chosen = replicas(placement, key, count);
          const allZones = new Set(nodes.map(({ id, zone }) => zone ?? `alone ${id}`));
          assert.equal(chosen.length, Math.min(count, nodes.length));
          assert.equal(new Set(chosen).size, chosen.length);
          assert.equal(chosen[0], placement.locate(key) ?? undefined);
          const zonesChosen = new Set(chosen.map(({ id, zone }) => zone ?? `alone ${id}`));
          assert.equal(zonesChosen.size, Math.min(count, allZones.size));
        },
      ),
    );
  });

  test("a count that is not a positive integer is rejected", () => {
    for (const count of [0, -1, 1.5])
      assert.throws(() => replicas(ring(makeNodes(2)), "a", count), /replicas: count is/);
  });
});

describe("bounded loads", () => {
  test("no node exceeds its capacity, and most keys stay on their owner", () => {
    const nodes = makeNodes(10).map((node, n) => ({ ...node, weight: n < 5 ? 1 : 2 }));
    const placement = ring(nodes, { points: 8 });
    const loads = new Map<PlacementNode, number>();
    const load = (node: PlacementNode): number => loads.get(node) ?? 0;
    let onOwner = 0;
    KEYS.slice(0, 5_000).forEach((key, n) => {
      const node = locateBounded(placement, key, load, { factor: 1.25 });
      assert(node !== null);
      if (node === placement.locate(key)) onOwner++;
      loads.set(node, load(node) + 1);
      assert(
        load(node) <= Math.ceil((1.25 * (n + 1) * weightOf(node)) / 15),
        `${node.id} has ${load(node)} of ${n + 1}`,
      );
    });
    assert(onOwner > 3_500, `only ${onOwner} of 5000 keys were placed on their first-choice node`);
  });

  test("skips excluded nodes, and rejects a factor that is not above 1", () => {
    const placement = ring(makeNodes(3));
    const chosen = locateBounded(placement, "a", () => 0, { isExcluded: ({ id }) => id !== "node-1" });
    assert.equal(chosen?.id, "node-1");
    assert.equal(
      locateBounded(placement, "a", () => 0, { isExcluded: () => true }),
      null,
    );
    for (const factor of [1, 0, Number.NaN]) {
      assert.throws(() => locateBounded(placement, "a", () => 0, { factor }), /factor is/);
    }
  });
});
