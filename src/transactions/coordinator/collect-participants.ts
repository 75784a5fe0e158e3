/** Turns the branches of a transaction whose callback has ended into the participants of its commit. */

import type { EnlistedBranch } from "../global-transaction.ts";
import type { Branch, TransactionName } from "../participant.ts";
import { adaptFailedParticipant, adaptParticipant, type ParticipantAdapter } from "./participant-adapter.ts";
import type { ParticipantWaits } from "./participant-waits.ts";

/** How long to wait for rollbacks after a failure before reporting the error. */
const ROLLBACK_TIMEOUT_MS = 1_000;

/**
 * Returns the participants for the vote. If the callback failed or a branch could not begin, rolls back every branch
 * and returns adapters that vote no.
 */
export async function collectParticipants(
  name: TransactionName,
  enlisted: readonly EnlistedBranch[],
  failure: { readonly error: unknown } | null,
  waits: ParticipantWaits,
): Promise<{
  readonly participants: readonly ParticipantAdapter[];
  readonly rejection: { readonly error: unknown } | null;
}> {
  const branches = await Promise.all(
    enlisted.map(async ({ participant, branch }) => {
      try {
        return { participant, branch: await branch };
      } catch (error) {
        return { participant, error };
      }
    }),
  );
  const failed = branches.find((entry) => "error" in entry);
  const rejection = failure ?? (failed === undefined ? null : { error: failed.error });
  if (rejection === null) {
    return {
      participants: branches.map(({ participant, branch }) =>
        adaptParticipant(participant, branch as Branch<object>, name, waits),
      ),
      rejection,
    };
  }
  const call = { timeoutMs: ROLLBACK_TIMEOUT_MS };
  // `rollback` must not throw. If an implementation throws anyway, the outcome must still be reported.
  await Promise.allSettled(branches.map(async ({ branch }) => await branch?.rollback(call)));
  return { participants: branches.map(({ participant }) => adaptFailedParticipant(participant)), rejection };
}
