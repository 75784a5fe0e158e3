/**
 * What a process has done, across all its restarts. The protocol's properties are checked against this history. Sets of
 * epochs are bitmasks.
 */
import { assert } from "../../../errors.ts";
import type { Epoch, Outcome } from "../machine.ts";
import type { ModelVote } from "./model.ts";

export interface History {
  /** Epochs for which the process reported or applied a commit. `aborted` is the same for aborts. */
  readonly committed: number;
  readonly aborted: number;
  /** Epochs in which the resource's latest vote was yes. */
  readonly yes: number;
  /**
   * Epochs in which the resource voted read-only at least once. Such a resource changed nothing, so either outcome is
   * safe for it.
   */
  readonly readOnly: number;
  /** Epochs in which the resource has voted or received an outcome. If asked again, it can only vote no. */
  readonly asked: number;
  /** Epochs for which the process has sent a message. */
  readonly begun: number;
  /** The number of "begin" events that the process has received. */
  readonly begins: number;
  /** Epochs during which the process was down. */
  readonly down: number;
}

export const emptyHistory: History = {
  committed: 0,
  aborted: 0,
  yes: 0,
  readOnly: 0,
  asked: 0,
  begun: 0,
  begins: 0,
  down: 0,
};

/** Returns an epoch's bit in a bitmask. Simulated runs use fewer than 31 epochs. */
export function bitOf(epoch: Epoch): number {
  assert(epoch >= 0 && epoch < 31, `epoch ${epoch} does not fit in the bitmask: run fewer transactions`);
  return 1 << epoch;
}

/** Returns the highest epoch in a set, or 0 if the set is empty. */
export function latestOf(bits: number): Epoch {
  return bits === 0 ? 0 : 31 - Math.clz32(bits);
}

export function countOf(bits: number): number {
  let count = 0;
  for (let rest = bits; rest !== 0; rest &= rest - 1) count++;
  return count;
}

/**
 * Records an outcome. Also adds the epoch to `asked`, because the resource cannot vote yes on work that was aborted.
 */
export function withOutcome(history: History, epoch: Epoch, outcome: Outcome): History {
  const bit = bitOf(epoch);
  return { ...history, asked: history.asked | bit, [outcome]: history[outcome] | bit };
}

export function withVote(history: History, epoch: Epoch, vote: ModelVote): History {
  const bit = bitOf(epoch);
  return {
    ...history,
    asked: history.asked | bit,
    yes: vote === "yes" ? history.yes | bit : history.yes & ~bit,
    readOnly: vote === "readOnly" ? history.readOnly | bit : history.readOnly,
  };
}
