/** The ordering of histories used by elections and discovery. */
import type { Position } from "../engine.ts";

/** A summary of a member's history. */
export interface History {
  /**
   * The current epoch: the last one whose leader's history the member adopted. It is compared before the last entry,
   * because adoption by a quorum commits a leader's history even if its epoch has no entries yet.
   */
  readonly epoch: number;
  /** The last entry. */
  readonly last: Position;
}

/**
 * Compares by current epoch, then by last zxid (epoch, index). Returns a positive number if `a` is more recent, 0 if
 * the two are equal, and a negative number otherwise.
 */
export function compareHistories(a: History, b: History): number {
  return a.epoch - b.epoch || a.last.epoch - b.last.epoch || a.last.index - b.last.index;
}

/** Formats a history for log messages. */
export function describeHistory({ epoch, last }: History): string {
  return `epoch ${epoch}, last entry ${last.index} of epoch ${last.epoch}`;
}
