/** The version of Quorate that generated programs run on. They use only its public interface. */
import { join } from "node:path";
import type { structured } from "../../../src/client/codec/index.ts";
import type { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type * as Core from "../../../src/core.ts";
import type { NonRetryableError, Quorate } from "../../../src/index.ts";
import type { TestCluster, TestClusterOptions } from "../../../src/simulator/testkit/index.ts";
import { CURRENT, checkOut, importEntryPoint, V0_4 } from "../releases.ts";

/** The part of a test cluster that programs use. */
export interface Cluster extends Pick<TestCluster, "connect" | "play">, AsyncDisposable {
  program(q: Quorate): { kill(): void };
}

export interface Library {
  readonly testCluster: (options: TestClusterOptions) => Promise<Cluster>;
  readonly NonRetryableError: typeof NonRetryableError;
  /** Whether it is release 0.4. A comparison with it allows for the changes of 0.5. */
  readonly isLegacy?: boolean;
  /** Whether a cluster is so cheap that each seed gets its own. */
  readonly runsAlone?: boolean;
}

/** Loads a commit, or by default the working tree. */
export async function loadLibrary(commit?: string): Promise<Library> {
  const checkout = checkoutOf(commit);
  const testing = await importEntryPoint<Library>(checkout, "./testing");
  const core = await importEntryPoint<Library>(checkout, "./core");
  const isLegacy = V0_4.some((release) => commit?.startsWith(release));
  return { testCluster: testing.testCluster, NonRetryableError: core.NonRetryableError, isLegacy };
}

/** A version's client with its store in memory, which passes time at a fraction of a test cluster's cost. */
export interface MemoryLibrary {
  readonly checkout: string;
  readonly core: typeof Core;
  readonly structured: typeof structured;
  readonly MemoryWorld: typeof MemoryWorld;
}

/** Loads a commit since 0.5, or by default the working tree. */
export async function loadMemoryLibrary(commit?: string): Promise<MemoryLibrary> {
  const checkout = checkoutOf(commit);
  return {
    checkout,
    core: await importEntryPoint(checkout, "./core"),
    structured: (await importEntryPoint<MemoryLibrary>(checkout, "./codec")).structured,
    MemoryWorld: (await import(join(checkout, "src/client/connection/testing/memory-world.ts"))).MemoryWorld,
  };
}

function checkoutOf(commit: string | undefined): string {
  return commit === undefined ? CURRENT : checkOut(commit, ["src", "package.json"]);
}
