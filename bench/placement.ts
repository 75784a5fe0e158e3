/**
 * Compares our ring, rendezvous and jump hashing with the npm packages `hashring` (ketama) and `consistent-hash`, on
 * 1,000 nodes. Measures lookup time, how evenly keys are distributed, and how many keys move when a node is removed.
 *
 *   npm run bench -- --placement [--nodes 1000] [--rounds 9] [--check]
 *
 * Keys are realistic strings (`user/123456/cart`), and none repeats within a pass, so result caches do not help.
 * `hashring` has such a cache, and is measured with and without it. Rounds alternate between the implementations, and
 * the median CPU time is reported.
 *
 * `--check` exits with code 1 if a target is missed: a lookup in our ring takes under 1 µs, at most 1/N + 5% of the
 * keys move, and no key moves between the remaining nodes.
 */
import { parseArgs } from "node:util";
import { jump } from "../src/client/placement/jump.ts";
import type { Placement, PlacementNode } from "../src/client/placement/placement.ts";
import { rendezvous } from "../src/client/placement/rendezvous.ts";
import { ring } from "../src/client/placement/ring.ts";
import { importBenchPackage } from "./bench-package.ts";
import { parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { median } from "./median.ts";
import { formatNumber, table } from "./table.ts";

const TARGET_NS = 1_000;
const MAX_EXTRA_MOVED = 0.05;
const KEYS = 200_000;
/** Rendezvous hashing scores every node on each lookup, so it gets fewer keys to keep its run time similar. */
const RENDEZVOUS_KEYS = 500;
/** The number of leading entries of `subjects` that are Quorate's implementations. */
const QUORATE_SUBJECTS = 4;

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "1000" },
    rounds: { type: "string", default: "9" },
    check: { type: "boolean", default: false },
  },
});
const count = parseIntegerOption("nodes", values.nodes, 2);
const rounds = parseIntegerOption("rounds", values.rounds);

/** Returns the name of the node that owns a key. */
type Lookup = (key: string) => string;

interface Subject {
  readonly name: string;
  readonly keys: number;
  /** Builds a lookup function for the nodes, in the given order. */
  build(nodes: readonly string[]): Lookup;
  /**
   * Returns lookup functions for before and after removing the last node. Uses the library's own method for removing a
   * node, if it has one.
   */
  withoutLast(nodes: readonly string[]): { readonly before: Lookup; readonly after: Lookup };
}

interface HashRing {
  get(key: string): string;
  remove(node: string): unknown;
}
type HashRingClass = new (nodes: readonly string[], algorithm: string, options: object) => HashRing;

interface ConsistentHash {
  add(node: string): unknown;
  get(key: string): string;
  remove(node: string): unknown;
}

const quorateSubject = (name: string, place: (nodes: readonly PlacementNode[]) => Placement, keys = KEYS): Subject => {
  const build = (nodes: readonly string[]): Lookup => {
    const placement = place(nodes.map((id) => ({ id })));
    return (key) => placement.locate(key)?.id ?? "";
  };
  return {
    name,
    keys,
    build,
    withoutLast: (nodes) => ({ before: build(nodes), after: build(nodes.slice(0, -1)) }),
  };
};

const subjects: readonly Subject[] = [
  quorateSubject("ring", (nodes) => ring(nodes)),
  // The same number of points per node as `consistent-hash` uses.
  quorateSubject("ring of 40 points a node", (nodes) => ring(nodes, { points: 40 })),
  quorateSubject("jump", jump),
  quorateSubject("rendezvous", rendezvous, RENDEZVOUS_KEYS),
  ...hashRings(await importBenchPackage("hashring")),
  consistentHashes(await importBenchPackage("consistent-hash")),
];

const nodes = Array.from({ length: count }, (_, n) => `10.0.${n >> 8}.${n & 255}:8080`);
const keys = Array.from({ length: KEYS }, (_, n) => `user/${(n * 7_919) % 1_000_003}/cart`);

console.log(`${describeEnvironment()}\n${count} nodes, ${KEYS.toLocaleString("en-US")} keys, ${rounds} rounds\n`);
const built = subjects.map((subject) => {
  const started = performance.now();
  const lookup = subject.build(nodes);
  lookup("first");
  return { subject, lookup, buildMs: performance.now() - started, samples: [] as number[] };
});
let found = 0;
for (let round = 0; round < rounds; round++) {
  for (const { subject, lookup, samples } of built) {
    // Run one untimed pass first, so that CPU cache misses caused by the previous subject are not measured.
    for (let n = 0; n < subject.keys; n++) found += lookup(keys[n] as string).length;
    const started = process.threadCpuUsage();
    for (let n = 0; n < subject.keys; n++) found += lookup(keys[n] as string).length;
    const { user, system } = process.threadCpuUsage(started);
    samples.push(((user + system) * 1e3) / subject.keys);
  }
}
if (found === 0) throw new Error("nothing was found");

const rows = built.map(({ subject, lookup, buildMs, samples }) => {
  const moved = movement(subject);
  return { name: subject.name, ns: median(samples), buildMs, ...balance(subject, lookup), ...moved };
});
const percent = (part: number): string => `${(100 * part).toFixed(2)} %`;
console.log(
  table([
    ["", "ns a lookup", "lookups a second", "built in ms", "least share", "most share", "moved", "between who stay"],
    ...rows.map(({ name, ns, buildMs, min, max, moved, between }) => [
      name,
      formatNumber(ns),
      formatNumber(1e9 / ns),
      formatNumber(buildMs),
      min === null ? "" : min.toFixed(2),
      max === null ? "" : max.toFixed(2),
      percent(moved),
      percent(between),
    ]),
  ]),
);
console.log(`\nShares are relative to a fair one. Of ${count} nodes one left: ${percent(1 / count)} had to move.`);
if (values.check) checkTargets();

/**
 * Returns the smallest and largest share of keys per node, relative to an even share. Both are null if there are too
 * few keys.
 */
function balance(subject: Subject, lookup: Lookup): { readonly min: number | null; readonly max: number | null } {
  if (subject.keys < 100 * count) return { min: null, max: null };
  const shares = new Map(nodes.map((node) => [node, 0]));
  for (let n = 0; n < subject.keys; n++) {
    const node = lookup(keys[n] as string);
    shares.set(node, (shares.get(node) ?? 0) + 1);
  }
  const fair = subject.keys / count;
  return { min: Math.min(...shares.values()) / fair, max: Math.max(...shares.values()) / fair };
}

/**
 * Removes the last node. Returns the fraction of keys that moved, and the fraction that moved between remaining nodes.
 */
function movement(subject: Subject): { readonly moved: number; readonly between: number } {
  const { before, after } = subject.withoutLast(nodes);
  const removed = nodes.at(-1);
  let moved = 0;
  let between = 0;
  const owners = keys.slice(0, subject.keys).map((key) => before(key));
  owners.forEach((owner, n) => {
    const node = after(keys[n] as string);
    if (node === owner) return;
    moved++;
    if (owner !== removed) between++;
  });
  return { moved: moved / subject.keys, between: between / subject.keys };
}

function checkTargets(): void {
  const misses: string[] = [];
  for (const { name, ns, moved, between } of rows.slice(0, QUORATE_SUBJECTS)) {
    if (name === "ring" && ns >= TARGET_NS)
      misses.push(`${name}: ${formatNumber(ns)} ns a lookup, not under ${TARGET_NS}`);
    if (moved > 1 / count + MAX_EXTRA_MOVED) misses.push(`${name}: ${percent(moved)} moved`);
    if (between > 0) misses.push(`${name}: ${percent(between)} moved between nodes that stay`);
  }
  for (const line of misses) console.error(`missed: ${line}`);
  if (misses.length > 0) process.exitCode = 1;
}

function hashRings(Ring: HashRingClass): Subject[] {
  const variants = [
    ["hashring", "md5", { "max cache size": 1 }],
    ["hashring, its cache of 5,000", "md5", {}],
  ] as const;
  return variants.map(([name, algorithm, options]) => ({
    name,
    keys: KEYS,
    build: (all) => {
      const instance = new Ring(all, algorithm, options);
      return (key) => instance.get(key);
    },
    withoutLast: (all) => {
      const [before, after] = [new Ring(all, algorithm, options), new Ring(all, algorithm, options)];
      after.remove(all.at(-1) ?? "");
      return { before: (key) => before.get(key), after: (key) => after.get(key) };
    },
  }));
}

/**
 * `consistent-hash` chooses its points randomly, so two instances place keys differently. `withoutLast` therefore uses
 * one instance.
 */
function consistentHashes(Ring: new () => ConsistentHash): Subject {
  const make = (all: readonly string[]): ConsistentHash => {
    const instance = new Ring();
    for (const node of all) instance.add(node);
    return instance;
  };
  const build = (all: readonly string[]): Lookup => {
    const instance = make(all);
    return (key) => instance.get(key);
  };
  const withoutLast: Subject["withoutLast"] = (all) => {
    const instance = make(all);
    const owners = new Map(keys.map((key) => [key, instance.get(key)]));
    instance.remove(all.at(-1) ?? "");
    return { before: (key) => owners.get(key) ?? "", after: (key) => instance.get(key) };
  };
  return { name: "consistent-hash", keys: KEYS, build, withoutLast };
}
