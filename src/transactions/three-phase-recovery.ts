import { nodeClock } from "../shared/node/clock.ts";
import { nodeRandom } from "../shared/node/random.ts";
import type { Participant } from "./participant.ts";
import { ThreePhaseRecovery, type ThreePhaseRecoveryOptions } from "./three-phase/recovery.ts";

/**
 * Creates a recovery service for three-phase transactions that needs neither their coordinator nor its cluster. It can finish
 * a transaction if it reaches a majority of that transaction's participants. Call `recover` or `start` to run it.
 *
 * @param participants must have the same names as in the processes that run the transactions
 * @throws QuorateError `INVALID_ARGUMENT` if a participant does not support three-phase commit
 */
export function threePhaseRecovery(
  participants: readonly Participant<object>[],
  options?: ThreePhaseRecoveryOptions,
): ThreePhaseRecovery {
  return new ThreePhaseRecovery({ clock: nodeClock, random: nodeRandom() }, participants, options);
}
