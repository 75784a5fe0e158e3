/** The simulation runs that one command line requests. */
import type { SeedOptions } from "../../simulator/cluster/run-seed.ts";

export interface Run {
  readonly first: number;
  readonly count: number;
  /** The options that all seeds share. */
  readonly sharedOptions: Omit<SeedOptions, "seed">;
  readonly jobs: number;
  readonly traceFile: string | null;
  readonly shrink: boolean;
}
