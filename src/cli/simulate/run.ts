/** What one command line asks for. */
import type { SeedOptions } from "../../simulator/cluster/run-seed.ts";

export interface Run {
  readonly first: number;
  readonly count: number;
  /** What is equal in all runs. */
  readonly sharedOptions: Omit<SeedOptions, "seed">;
  readonly jobs: number;
  readonly traceFile: string | null;
  readonly shrink: boolean;
}
