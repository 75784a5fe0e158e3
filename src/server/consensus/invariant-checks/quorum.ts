/**
 * What a quorum is, written down a second time: properties that asked the engines' own arithmetic (`membership.ts`) would
 * believe whatever is wrong with it.
 */
import type { MemberId } from "../../../environment.ts";
import type { EngineOptions } from "../engine.ts";
import type { Membership } from "../membership.ts";

/** Whether those who agree are more than half of each set of voters that is in force; a set of nobody asks for nothing. */
export function isQuorum({ voters, outgoing }: Membership, agrees: (id: MemberId) => boolean): boolean {
  return moreThanHalf(voters, agrees) && moreThanHalf(outgoing, agrees);
}

/** As an engine's options say it; null and undefined: majorities. */
type QuorumOptions = Pick<EngineOptions, "flexibleQuorum">;

/** Whether those who hold an entry are enough to commit it: a quorum, or as many as `EngineOptions.flexibleQuorum` says. */
export function isCommitQuorum(
  membership: Membership,
  { flexibleQuorum = null }: QuorumOptions,
  holds: (id: MemberId) => boolean,
): boolean {
  if (flexibleQuorum === null) return isQuorum(membership, holds);
  const { voters } = membership;
  return voters.filter(holds).length >= Math.min(flexibleQuorum.phase2, voters.length);
}

/** Whether those who vote for somebody are enough to make it the leader: a quorum, and one of each set that may commit. */
export function isElectionQuorum(
  membership: Membership,
  { flexibleQuorum = null }: QuorumOptions,
  votes: (id: MemberId) => boolean,
): boolean {
  if (!isQuorum(membership, votes)) return false;
  const majoritySuffices = flexibleQuorum === null || membership.voters.length === 0;
  // Those who did not vote are too few to commit anything.
  return majoritySuffices || !isCommitQuorum(membership, { flexibleQuorum }, (id) => !votes(id));
}

/** Whether these can do all by themselves: elect one of them, and commit. */
export function canMakeProgress(
  membership: Membership,
  options: QuorumOptions,
  agrees: (id: MemberId) => boolean,
): boolean {
  return isElectionQuorum(membership, options, agrees) && isCommitQuorum(membership, options, agrees);
}

/** How many of so many voters may be away, and the others get on. */
export function faultTolerance(voters: number, { flexibleQuorum = null }: QuorumOptions): number {
  const minority = Math.floor((voters - 1) / 2);
  if (flexibleQuorum === null) return minority;
  const commitQuorumSize = Math.min(flexibleQuorum.phase2, voters);
  return Math.min(minority, commitQuorumSize - 1, voters - commitQuorumSize);
}

function moreThanHalf(ids: readonly MemberId[], agrees: (id: MemberId) => boolean): boolean {
  let count = 0;
  for (const id of ids) if (agrees(id)) count++;
  return ids.length === 0 || 2 * count > ids.length;
}
