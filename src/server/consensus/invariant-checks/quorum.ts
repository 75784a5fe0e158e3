/**
 * An independent implementation of the quorum rules. If the properties used the engines' own (`membership.ts`), they
 * could not detect bugs in it.
 */
import type { MemberId } from "../../../environment.ts";
import type { EngineOptions } from "../engine.ts";
import type { Membership } from "../membership.ts";

/** Whether the agreeing members are a majority of each voter set. An empty set always agrees. */
export function isQuorum({ voters, outgoing }: Membership, agrees: (id: MemberId) => boolean): boolean {
  return isMajority(voters, agrees) && isMajority(outgoing, agrees);
}

/** The options that affect quorums. If `flexibleQuorum` is null or undefined, all quorums are majorities. */
type QuorumOptions = Pick<EngineOptions, "flexibleQuorum">;

/**
 * Whether the members that hold an entry can commit it: a majority, or the size set by `EngineOptions.flexibleQuorum`.
 */
export function isCommitQuorum(
  membership: Membership,
  { flexibleQuorum = null }: QuorumOptions,
  hasEntry: (id: MemberId) => boolean,
): boolean {
  if (flexibleQuorum === null) return isQuorum(membership, hasEntry);
  const { voters } = membership;
  return voters.filter(hasEntry).length >= Math.min(flexibleQuorum.phase2, voters.length);
}

/** Whether these votes elect a leader. They must be a majority and intersect every commit quorum. */
export function isElectionQuorum(
  membership: Membership,
  { flexibleQuorum = null }: QuorumOptions,
  hasVoted: (id: MemberId) => boolean,
): boolean {
  if (!isQuorum(membership, hasVoted)) return false;
  const majoritySuffices = flexibleQuorum === null || membership.voters.length === 0;
  // The remaining voters must not form a commit quorum.
  return majoritySuffices || !isCommitQuorum(membership, { flexibleQuorum }, (id) => !hasVoted(id));
}

/** Whether these members alone can both elect a leader and commit. */
export function canMakeProgress(
  membership: Membership,
  options: QuorumOptions,
  agrees: (id: MemberId) => boolean,
): boolean {
  return isElectionQuorum(membership, options, agrees) && isCommitQuorum(membership, options, agrees);
}

/** Returns how many of `voterCount` voters can fail while the rest still make progress. */
export function faultTolerance(voterCount: number, { flexibleQuorum = null }: QuorumOptions): number {
  const minority = Math.floor((voterCount - 1) / 2);
  if (flexibleQuorum === null) return minority;
  const commitQuorumSize = Math.min(flexibleQuorum.phase2, voterCount);
  return Math.min(minority, commitQuorumSize - 1, voterCount - commitQuorumSize);
}

function isMajority(ids: readonly MemberId[], agrees: (id: MemberId) => boolean): boolean {
  let count = 0;
  for (const id of ids) if (agrees(id)) count++;
  return ids.length === 0 || 2 * count > ids.length;
}
