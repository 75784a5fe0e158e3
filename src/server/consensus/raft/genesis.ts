/** Returns the initial disk contents of a Raft member. */

import { createGenesis } from "../common/genesis.ts";
import type { Genesis } from "../engine.ts";
import type { Membership } from "../membership.ts";
import { emptyHardState, encodeHardState } from "./hard-state.ts";

export function genesis(membership: Membership, context: Uint8Array): Genesis {
  const state = encodeHardState({ ...emptyHardState, epoch: 1, commit: 1 });
  return createGenesis(membership, context, state);
}
