/**
 * The two quorums of Paxos, for N voters:
 *
 *     phase 1 (promises)     the larger of a majority and N - |phase 2| + 1
 *     phase 2 (acceptances)  a majority, or the size set in `EngineOptions.flexibleQuorum`
 *
 * Because |phase 1| + |phase 2| > N, a new leader learns every value that may have been chosen (Flexible Paxos, Howard,
 * Malkhi and Spiegelman 2016). Because 2 |phase 1| > N, the quorums of two candidates in the same round share a member,
 * which promises to only one of them, so a round has at most one leader. A leader confirms that it has not been
 * superseded (read index, leases, quorum check) with a phase 2 quorum, which intersects every phase 1 quorum.
 *
 * Paxos memberships are never joint: a change takes effect in one step, from the slot after it.
 */
import type { MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { type Membership, majority } from "../membership.ts";

/**
 * The number of acceptances that choose a value, or 0 for a majority. It is persisted at first start and must be the
 * same on every member.
 */
export type Phase2Size = number;

export function phase2Size(voters: number, configured: Phase2Size): number {
  return configured === 0 ? majority(voters) : Math.min(configured, voters);
}

export function phase1Size(voters: number, configured: Phase2Size): number {
  const phase2 = phase2Size(voters, configured);
  const size = Math.max(majority(voters), voters - phase2 + 1);
  assert(
    size + phase2 > voters && 2 * size > voters,
    `a phase 1 quorum of ${size} and a phase 2 quorum of ${phase2} do not guarantee intersection among ${voters} voters`,
  );
  return size;
}

function countVoters(membership: Membership, agrees: (id: MemberId) => boolean): number {
  let total = 0;
  for (const id of membership.voters) if (agrees(id)) total++;
  return total;
}

export function hasPhase1Quorum(
  membership: Membership,
  configured: Phase2Size,
  agrees: (id: MemberId) => boolean,
): boolean {
  return countVoters(membership, agrees) >= phase1Size(membership.voters.length, configured);
}

export function hasPhase2Quorum(
  membership: Membership,
  configured: Phase2Size,
  agrees: (id: MemberId) => boolean,
): boolean {
  return countVoters(membership, agrees) >= phase2Size(membership.voters.length, configured);
}

/** Returns true if a phase 1 quorum is still possible without the members for which `refused` returns true. */
export function isPhase1QuorumPossible(
  membership: Membership,
  configured: Phase2Size,
  refused: (id: MemberId) => boolean,
): boolean {
  return hasPhase1Quorum(membership, configured, (id) => !refused(id));
}

/**
 * Returns the highest value that a phase 2 quorum has reached, given each voter's `reached(id)`, or 0 if there are no
 * voters.
 */
export function phase2QuorumReached(
  membership: Membership,
  configured: Phase2Size,
  reached: (id: MemberId) => number,
): number {
  const { voters } = membership;
  if (voters.length === 0) return 0;
  const values: number[] = [];
  for (const id of voters) {
    // Insertion sort, descending: memberships have a handful of voters.
    const value = reached(id);
    let i = values.length;
    values.push(value);
    while (i > 0 && (values[i - 1] as number) < value) {
      values[i] = values[i - 1] as number;
      i--;
    }
    values[i] = value;
  }
  return values[phase2Size(voters.length, configured) - 1] as number;
}
