/** Moving the decided index, on any member. What a leader then has to do is in after-step.ts. */

import { InvariantViolation } from "../../../errors.ts";
import { advanceCommit } from "../common/log-updates.ts";
import type { PaxosState } from "./state.ts";

/**
 * Everything up to `index` is decided with the values that are here. Given out as such at the end of the turn.
 *
 * Passing a change of membership is saved with the same write as all that comes with it: who accepted anything behind it
 * knows for ever that it is decided, also after its old members are gone.
 */
export function decide(s: PaxosState, index: number): void {
  const before = s.decided;
  if (s.ballots.hasHole(before + 1, index)) {
    throw new InvariantViolation(`slots ${before + 1} to ${index} cannot be decided: not all of them have a value`);
  }
  const { membership } = s;
  advanceCommit(s, index);
  s.ballots.trim(index);
  if (s.membership !== membership) s.saveState();
}
