/**
 * How long a worker leaves each duty to the workers that rank before it (`fleet-view.ts`).
 * The delays only avoid duplicate work: a transaction decides which worker succeeds.
 */

/** How long other consumers leave a message to its partition's owner, at least. */
export const GRACE_MS = 30;
/** Without a call for help, the second deputy is needed only if both an owner and the first deputy have stopped. */
export const SECOND_DEPUTY_GRACE_MS = 100;
/** Longer than the grace period of any consumer on duty. */
export const OFF_DUTY_GRACE_MS = 150;
/** The time that a partition's owner has to claim a ticket. */
export const TICKET_OWNER_MS = 15;
/** How long a worker in reserve leaves a task to the admitters and their standbys. */
export const RESERVE_GRACE_MS = 100;
/** The time between the workers that resume a task, or release it after its dependencies. */
export const TASK_STAGGER_MS = 100;

export type Duty = "steal" | "ticket" | "admit" | "resume" | "release" | "trim" | "searchPaused";

/** Ranks wait in groups that double in size. */
const doublings = (rank: number): number => Math.floor(Math.log2(rank || 1));
const staggered = (rank: number): number => TASK_STAGGER_MS * Math.min(rank, 10);

/** The delay of each rank, in ms unless noted. */
export const DELAYS: Readonly<Record<Duty, (rank: number) => number>> = {
  steal: (rank) => GRACE_MS + 6 * Math.log2(1 + rank),
  ticket: (rank) => TICKET_OWNER_MS + 8 * doublings(rank),
  admit: (rank) => 25 + 25 * doublings(Math.max(2, rank)),
  resume: staggered,
  release: staggered,
  /** In rounds. Later ranks trim too, because the first may lack `keepLatest`. */
  trim: (rank) => 4 * rank,
  /** In tasks of paused keys that the worker has returned one by one. */
  searchPaused: (rank) => 64 * (rank + 1),
};
