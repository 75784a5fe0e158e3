/** Runs generated calls on the releases and on the current code, each in an empty in-memory cluster on virtual time. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import fc from "fast-check";
import type { Probe } from "./calls.ts";
import { PROBES } from "./probes.ts";
import type { Edge } from "./values.ts";
import { CLUSTER, type Version, type Versions } from "./versions.ts";

type Outcome = { readonly seen: unknown } | { readonly error: string };

const SEED = Number(process.env["QUORATE_PROPERTY_SEED"] ?? 1);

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

/**
 * Declares one test for each probe. Each test compares the current code with the releases on up to `edgesPerProbe` of
 * the probe's edge cases.
 */
export function compareCalls({ current, released }: Versions<Version>, edgesPerProbe: number): void {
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
