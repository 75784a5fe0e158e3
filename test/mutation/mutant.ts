/** What a deliberate defect is: a wrong version of a few lines of the sources, as data. */

import type { EngineProfileName } from "./engine-fault-profiles.ts";
import type { ProfileName } from "./fault-profiles.ts";

/** The room of `src/` whose promise is broken. */
export type Module =
  | "consensus"
  | "storage"
  | "transport"
  | "replica"
  | "keyspace"
  | "server"
  | "coordination"
  | "work"
  | "transactions";

/**
 * Where a defect is hunted. `engine`: bare engines, `src/server/consensus/testing`. `cluster`: whole members, `src/simulator/cluster`.
 * `protocol`: bare commit protocols, `src/client/transactions/protocol/testing`, where the first seeds are exhaustive runs.
 */
export type Level = "engine" | "cluster" | "protocol";

/** One wrong piece of one file. */
export interface Patch {
  /** Relative to the project, with slashes: `src/server/consensus/raft/election.ts`. */
  readonly file: string;
  /** The right text, exactly as in the file, where it stands exactly once. */
  readonly text: string;
  readonly replacement: string;
}

export interface Mutant {
  /** Unique, in kebab-case; for `--only` and the table. */
  readonly name: string;
  readonly module: Module;
  /** What the program does wrong, and whom that harms, in one sentence. */
  readonly description: string;
  /** Where the idea comes from: a paper, an issue, a report. */
  readonly source: string;
  /** Which protocol must run for it to show, by its name in `src/server/consensus/engines.ts`; "any": whichever does. */
  readonly engine: string;
  /** Kind of life in which the situation that it needs is common, for whole members or for engines; absent: any life. */
  readonly profile?: ProfileName | EngineProfileName;
  readonly patches: readonly Patch[];
}

/**
 * What lies in the consensus shows soonest, and for the least money, in the lives of bare engines; what lies in a commit
 * protocol, in exhaustive runs. Transactions with a habitat are those of programs.
 */
export function levelOf({ module, profile }: Mutant): Level {
  if (module === "transactions" && profile === undefined) return "protocol";
  return module === "consensus" ? "engine" : "cluster";
}
