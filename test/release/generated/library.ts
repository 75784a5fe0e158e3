/** The version of Quorate that generated programs run on. They use only its public interface. */
import type { NonRetryableError } from "../../../src/index.ts";
import type { testCluster } from "../../../src/simulator/testkit/index.ts";
import { CURRENT, checkOut, importEntryPoint, V0_4 } from "../releases.ts";

export interface Library {
  readonly testCluster: typeof testCluster;
  readonly NonRetryableError: typeof NonRetryableError;
  /** Whether it is release 0.4. A comparison with it allows for the changes of 0.5. */
  readonly isLegacy?: boolean;
}

/** Loads a commit, or by default the working tree. */
export async function loadLibrary(commit?: string): Promise<Library> {
  const checkout = commit === undefined ? CURRENT : checkOut(commit, ["src", "package.json"]);
  const testing = await importEntryPoint<Library>(checkout, "./testing");
  const core = await importEntryPoint<Library>(checkout, "./core");
  const isLegacy = V0_4.some((release) => commit?.startsWith(release));
  return { testCluster: testing.testCluster, NonRetryableError: core.NonRetryableError, isLegacy };
}
