/** The first entry of every log: the initial membership. */

import { EntryKind, type Genesis } from "../engine.ts";
import { encodeMembershipEntry, type Membership, validateMembership } from "../membership.ts";

/**
 * Returns what each initial member of a new cluster writes to its disk before its first start. Entry 1 of epoch 1
 * counts as committed because all initial members have the same configuration. A member that joins later starts empty.
 * @param state the protocol's encoded state, with epoch and commit index 1.
 * @throws RangeError if the membership is invalid.
 */
export function createGenesis(membership: Membership, context: Uint8Array, state: Uint8Array): Genesis {
  const problem = validateMembership(membership);
  if (problem !== null) throw new RangeError(`invalid initial membership: ${problem}`);
  const data = encodeMembershipEntry({ membership, context });
  return { state, entries: [{ epoch: 1, index: 1, kind: EntryKind.membership, data }] };
}
