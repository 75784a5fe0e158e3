/** Returns the initial disk contents of a Paxos member: round 1, with the initial membership decided in slot 1. */

import { createGenesis } from "../common/genesis.ts";
import type { Genesis } from "../engine.ts";
import type { Membership } from "../membership.ts";
import { emptyHardState, encodeHardState } from "./hard-state.ts";

export function genesis(membership: Membership, context: Uint8Array): Genesis {
  const state = encodeHardState({ ...emptyHardState, round: 1, decided: 1 });
  return createGenesis(membership, context, state);
}
