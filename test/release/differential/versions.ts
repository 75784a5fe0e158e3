/** Loads the releases and the current code side by side. */
import { after, test } from "node:test";
import type { Quorate } from "../../../src/index.ts";
import type * as Testing from "../../../src/simulator/testkit/index.ts";
import { CURRENT, checkOut, importEntryPoint, missingHistory, releases } from "../releases.ts";
import type { Api } from "../scenarios/scenario.ts";

export interface Version {
  readonly api: Api;
  readonly testing: typeof Testing;
  /** The cluster is reused, because starting one costs ten times as much as a call. */
  readonly cluster: Testing.TestCluster;
  readonly cleaner: Quorate;
}

export interface Versions<T> {
  readonly current: T;
  /** By commit, oldest first. */
  readonly released: ReadonlyMap<string, T>;
}

export const CLUSTER = { members: 1, clock: "manual" } as const;

/** Returns the directory of each version. Declares a skipped test for each release that the git history lacks. */
export function checkOutVersions(): Versions<string> {
  const available: string[] = [];
  for (const release of releases()) {
    const skip = missingHistory(release);
    if (skip) void test(`comparisons with ${release}`, { skip });
    else available.push(release);
  }
  return {
    current: CURRENT,
    released: new Map(available.map((release) => [release, checkOut(release, ["src", "package.json"])])),
  };
}

async function load(checkout: string): Promise<Version> {
  const testing = await importEntryPoint<typeof Testing>(checkout, "./testing");
  const cluster = await testing.testCluster(CLUSTER);
  return { api: await importEntryPoint(checkout, "."), testing, cluster, cleaner: await cluster.connect() };
}

/** Imports every version into this process, and starts an in-memory cluster for each until the file's tests end. */
export async function loadVersions(): Promise<Versions<Version>> {
  process.removeAllListeners("warning");
  const current = await load(CURRENT);
  const released = new Map<string, Version>();
  for (const [release, checkout] of checkOutVersions().released) released.set(release, await load(checkout));
  after(async () => {
    await current.cluster.close();
    // Release e0cf9c7 leaves a rejection unhandled if it is closed while a transaction's lease is being granted.
    process.removeAllListeners("unhandledRejection").on("unhandledRejection", () => undefined);
    for (const { cluster } of released.values()) await cluster.close();
  });
  return { current, released };
}
