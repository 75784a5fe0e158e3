/** The version of Quorate that generated programs run on. They use only its public interface. */
import { existsSync, readFileSync } from "node:fs";
import { isAbsolute, join } from "node:path";
import type { structured } from "../../../src/client/codec/index.ts";
import type { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type * as Core from "../../../src/core.ts";
import type { NonRetryableError, Quorate, QuorateOptions } from "../../../src/index.ts";
import type { TestCluster, TestClusterOptions } from "../../../src/testkit/index.ts";
import { CURRENT, checkOut, importEntryPoint } from "../../upgrades/releases.ts";

/** The part of a test cluster that programs use. */
export interface Cluster extends Pick<TestCluster, "connect" | "play">, AsyncDisposable {
  program(q: Quorate): { kill(): void };
  /** The latest release, and the last one that stores unmarked tasks, with clients on the same store. */
  readonly releases?: Readonly<Record<"latest" | "unmarked", Release>>;
}

export interface Release extends Pick<Library, "NonRetryableError"> {
  connect(options: QuorateOptions): Promise<Quorate>;
}

export interface Library {
  readonly testCluster: (options: TestClusterOptions) => Promise<Cluster>;
  readonly NonRetryableError: typeof NonRetryableError;
  readonly clientOptions?: QuorateOptions;
  /** Whether a cluster is so cheap that each seed gets its own. */
  readonly runsAlone?: boolean;
}

/** Loads a commit or the checkout at an absolute path, or by default the working tree. */
export async function loadLibrary(commit?: string): Promise<Library> {
  const checkout = checkoutOf(commit);
  const testing = await importEntryPoint<Library>(checkout, "./testing");
  const core = await importEntryPoint<Library>(checkout, "./core");
  return {
    testCluster: testing.testCluster,
    NonRetryableError: core.NonRetryableError,
    clientOptions: optionsFor(checkout),
  };
}

/** A version's client with its store in memory, which passes time at a fraction of a test cluster's cost. */
export interface MemoryLibrary {
  readonly checkout: string;
  readonly clientOptions: QuorateOptions;
  readonly core: typeof Core;
  readonly structured: typeof structured;
  readonly MemoryWorld: typeof MemoryWorld;
}

/** Like `loadLibrary`, for the commits since 0.5. */
export async function loadMemoryLibrary(commit?: string): Promise<MemoryLibrary> {
  const checkout = checkoutOf(commit);
  return {
    checkout,
    clientOptions: optionsFor(checkout),
    core: await importEntryPoint(checkout, "./core"),
    structured: (await importEntryPoint<MemoryLibrary>(checkout, "./codec")).structured,
    MemoryWorld: (await import(join(checkout, "src/client/connection/testing/memory-world.ts"))).MemoryWorld,
  };
}

/** Releases 0.8 to 0.10 need an option to behave as the working tree does. */
function optionsFor(checkout: string): QuorateOptions {
  const path = join(checkout, "src/shared/arguments/defaults.ts");
  return existsSync(path) && readFileSync(path, "utf8").includes('"0.8"') ? { defaults: "0.8" } : {};
}

function checkoutOf(commit: string = CURRENT): string {
  return isAbsolute(commit) ? commit : checkOut(commit, ["src", "package.json"]);
}
