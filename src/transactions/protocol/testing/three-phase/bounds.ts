/** The sizes of the exhaustive checks of three-phase commit. */
import type { Vote } from "../../two-phase/contract.ts";

/** Limits the processes and rounds. Crashes, partitions, losses, delays and duplicates are never limited. */
export interface Bounds {
  readonly participants: number;
  /**
   * The recovery and cleanup runs that take part alongside the coordinator's run. An `uninformed` run starts without
   * the participants' names.
   */
  readonly recoveries: readonly ("recovery" | "uninformed" | "cleanup" | "uninformed cleanup")[];
  readonly lastRound: number;
  readonly votes: readonly Vote[];
  /**
   * The phase in which the check starts. Starting after a successful vote, or stopping each run at its decision (`to`),
   * reduces the state space and so allows more processes.
   */
  readonly from: "voting" | "pre-commit";
  readonly to: "decision" | "deletion";
}

const lifecycle = { from: "voting", to: "deletion", votes: ["yes", "no", "readOnly"] } as const;
const decision = { from: "pre-commit", to: "decision", votes: ["yes"] } as const;

/** Bounds for the quick suite. They are sufficient to detect every mutant of three-phase commit. */
export const quickBounds: readonly Bounds[] = [
  { ...decision, participants: 3, recoveries: ["recovery", "recovery"], lastRound: 3 },
  { ...lifecycle, participants: 2, recoveries: ["recovery"], lastRound: 2 },
  { ...lifecycle, participants: 2, recoveries: ["cleanup"], lastRound: 2 },
];

/** Bounds for the soak suite. */
export const soakBounds: readonly Bounds[] = [
  { ...lifecycle, participants: 2, recoveries: ["uninformed"], lastRound: 4 },
  { ...lifecycle, participants: 2, recoveries: ["uninformed cleanup"], lastRound: 3 },
  { ...decision, participants: 5, recoveries: ["recovery"], lastRound: 3 },
  { ...decision, participants: 4, recoveries: ["recovery"], lastRound: 3 },
  { ...lifecycle, to: "decision", participants: 3, recoveries: ["recovery"], lastRound: 3 },
  { ...decision, to: "deletion", participants: 3, recoveries: ["recovery"], lastRound: 2 },
  { ...decision, to: "deletion", participants: 3, recoveries: ["cleanup"], lastRound: 2 },
];

/** Formats the bounds for use in a test title. */
export function describeBounds({ from, to, participants, recoveries, lastRound }: Bounds): string {
  return `${from} to ${to}, ${participants} participants, coordinator + ${recoveries.join(" + ")}, ${lastRound} rounds`;
}
