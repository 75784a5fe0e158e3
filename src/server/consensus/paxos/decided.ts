/** Advances the decided index on any member. The leader's follow-up work is in after-step.ts. */

import { InvariantViolation } from "../../../errors.ts";
import { advanceCommit } from "../common/log-updates.ts";
import type { PaxosState } from "./state.ts";

/**
 * Marks the local values up to `index` as decided. The next `effects()` emits them as committed.
 *
 * If this decides a membership change, the next write persists the decided index, atomically with any entries that it
 * carries. An acceptor that has acknowledged any later slot therefore always knows that the change is decided, even
 * after the old members are gone.
 */
export function decide(s: PaxosState, index: number): void {
  const decidedBefore = s.decided;
  if (s.ballots.hasHole(decidedBefore + 1, index)) {
    throw new InvariantViolation(
      `slots ${decidedBefore + 1} to ${index} cannot be decided: not all of them have a value`,
    );
  }
  const { membership } = s;
  advanceCommit(s, index);
  s.ballots.trim(index);
  if (s.membership !== membership) s.saveState();
}
