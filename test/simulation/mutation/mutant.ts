/** The definition of a mutant: a deliberate bug, stored as patches to a few lines of the sources. */

import type { EngineProfileName } from "./engine-fault-profiles.ts";
import type { ProfileName } from "./fault-profiles.ts";

/** The module of `src/` whose guarantee the mutant breaks. */
export type Module =
  "consensus" | "storage" | "transport" | "replica" | "keyspace" | "server" | "coordination" | "work" | "transactions";

/**
 * The simulation that runs a mutant.
 * - `engine`: consensus engines alone (`src/server/consensus/testing`).
 * - `cluster`: whole members (`src/simulator/cluster`).
 * - `protocol`: commit protocols alone (`src/transactions/protocol/testing`). The first seeds are exhaustive
 *   runs.
 */
export type Level = "engine" | "cluster" | "protocol";

/** One text replacement in one file. */
export interface Patch {
  /** The path from the project root, with forward slashes, such as `src/server/consensus/raft/election.ts`. */
  readonly file: string;
  /** The original text. It must occur in the file verbatim and exactly once. */
  readonly text: string;
  readonly replacement: string;
}

export interface Mutant {
  /** A unique name in kebab-case, used by `--only` and in the results table. */
  readonly name: string;
  readonly module: Module;
  /** A short description of the bug and its consequence. */
  readonly description: string;
  /** The origin of the bug, such as a paper, an issue or a report. */
  readonly source: string;
  /** The engine that the mutant needs, by its name in `src/server/consensus/engines.ts`, or "any". */
  readonly engine: string;
  /**
   * The cluster or engine fault profile that makes the conditions for the bug common. Default: "default", the
   * unmodified plan.
   */
  readonly profile?: ProfileName | EngineProfileName;
  readonly patches: readonly Patch[];
}

/**
 * Returns the level that detects a mutant most cheaply: engines alone for consensus mutants, and exhaustive runs for
 * commit protocol mutants. Transaction mutants with a fault profile need the client library, so they run on a whole
 * cluster.
 */
export function levelOf({ module, profile }: Mutant): Level {
  if (module === "transactions" && profile === undefined) return "protocol";
  return module === "consensus" ? "engine" : "cluster";
}
