/** Runs generated calls on the releases and on the current code, each in an empty in-memory cluster on virtual time. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import fc from "fast-check";
import type { Quorate } from "../../../src/index.ts";
import type * as Testing from "../../../src/simulator/testkit/index.ts";
import { CURRENT, checkOut, importEntryPoint, missingHistory, releases } from "../releases.ts";
import type { Api } from "../scenarios/scenario.ts";
import type { Probe } from "./calls.ts";
import { PROBES } from "./probes.ts";
import type { Edge } from "./values.ts";

interface Version {
  readonly api: Api;
  readonly testing: typeof Testing;
  /** The cluster is reused, because starting one costs ten times as much as a call. */
  readonly cluster: Testing.TestCluster;
  readonly cleaner: Quorate;
}

type Outcome = { readonly seen: unknown } | { readonly error: string };

const SEED = Number(process.env["QUORATE_PROPERTY_SEED"] ?? 1);

const CLUSTER = { members: 1, clock: "manual" } as const;

async function load(checkout: string): Promise<Version> {
  const testing = await importEntryPoint<typeof Testing>(checkout, "./testing");
  const cluster = await testing.testCluster(CLUSTER);
  return { api: await importEntryPoint(checkout, "."), testing, cluster, cleaner: await cluster.connect() };
}

async function observe(version: Version, [, call, needs]: Probe, value: unknown): Promise<Outcome> {
  await using fresh = needs === "new cluster" ? await version.testing.testCluster(CLUSTER) : null;
  const cluster = fresh ?? version.cluster;
  const q = await cluster.connect();
  const { promise: failure, reject } = Promise.withResolvers<never>();
  failure.catch(() => undefined);
  q.store.clock.after(30_000, () => reject(new Error("no result")));
  // A release may crash on an argument in the background. That fails the call, not the test.
  const listeners = process.listeners("unhandledRejection");
  process.removeAllListeners("unhandledRejection").on("unhandledRejection", reject);
  try {
    const run = async (): Promise<unknown> => await call({ api: version.api, q }, value as never);
    return { seen: await (needs === "real time" ? run() : cluster.play(Promise.race([run(), failure]))) };
  } catch (error) {
    return { error: String(error) };
  } finally {
    cluster.program(q).kill();
    // Requests of the killed client may still be in flight.
    await cluster.advance(50);
    await version.cluster.play(version.cleaner.kv.delete({ prefix: "" }));
    process.off("unhandledRejection", reject);
    for (const listener of listeners) process.on("unhandledRejection", listener);
  }
}

function commitsUpTo(release: string): number {
  return Number(execFileSync("git", ["-C", CURRENT, "rev-list", "--count", release], { encoding: "utf8" }));
}

/**
 * Declares one test for each probe. Each test compares the current code with the releases on up to `edgesPerProbe` of
 * the probe's edge cases.
 */
export async function compareWithReleases(edgesPerProbe: number): Promise<void> {
  process.removeAllListeners("warning");
  const current = await load(CURRENT);
  const available: string[] = [];
  for (const release of releases()) {
    const skip = missingHistory(release);
    if (skip) void test(`generated calls on ${release}`, { skip });
    else available.push(release);
  }
  const released = new Map<string, Version>();
  for (const release of available.sort((a, b) => commitsUpTo(a) - commitsUpTo(b)))
    released.set(release, await load(checkOut(release, ["src", "package.json"])));
  after(async () => {
    await current.cluster.close();
    // Release e0cf9c7 leaves a rejection unhandled if it is closed while a transaction's lease is being granted.
    process.removeAllListeners("unhandledRejection").on("unhandledRejection", () => undefined);
    for (const { cluster } of released.values()) await cluster.close();
  });

  for (const [at, probe] of PROBES.entries()) {
    const generated = probe[0].chain((all) => {
      const length = Math.min(edgesPerProbe, all.length);
      return fc.shuffledSubarray([...all], { minLength: length, maxLength: length });
    });
    const [edges = []] = fc.sample<Edge[]>(generated, { seed: SEED * 1_000 + at, numRuns: 1 });
    void test(String(probe[1]).replace(/\s+/g, " ").slice(0, 150), async () => {
      const broken: string[] = [];
      for (const { given, meant, label } of edges) {
        const now = await observe(current, probe, given());
        // If the releases differ, the oldest one that handled the argument correctly defines the expected result.
        for (const [release, version] of released) {
          const before = await observe(version, probe, given());
          if ("error" in before) continue;
          if (isDeepStrictEqual(now, before)) break;
          if (!isDeepStrictEqual(await observe(version, probe, meant()), before)) continue;
          broken.push(`${label}: ${fc.stringify(before.seen)} on ${release}, now ${fc.stringify(now)}`);
          break;
        }
      }
      assert.deepEqual(broken, []);
    });
  }
}
