/** The initial disk contents of a Zab member. */

import { createGenesis } from "../common/genesis.ts";
import type { Genesis } from "../engine.ts";
import type { Membership } from "../membership.ts";
import { emptyHardState, encodeHardState } from "./hard-state.ts";

export function genesis(membership: Membership, context: Uint8Array): Genesis {
  const state = encodeHardState({ ...emptyHardState, acceptedEpoch: 1, currentEpoch: 1, commit: 1 });
  return createGenesis(membership, context, state);
}
