/** The version of Quorate that generated programs run on. They use only its public interface. */
import type { NonRetryableError } from "../../../src/index.ts";
import type { testCluster } from "../../../src/simulator/testkit/index.ts";
import { CURRENT, checkOut, importEntryPoint } from "../releases.ts";

export interface Library {
  readonly testCluster: typeof testCluster;
  readonly NonRetryableError: typeof NonRetryableError;
}

/** Loads a commit, or by default the working tree. */
export async function loadLibrary(commit?: string): Promise<Library> {
  const checkout = commit === undefined ? CURRENT : checkOut(commit, ["src", "package.json"]);
  const testing = await importEntryPoint<Library>(checkout, "./testing");
  const core = await importEntryPoint<Library>(checkout, "./core");
  return { testCluster: testing.testCluster, NonRetryableError: core.NonRetryableError };
}
