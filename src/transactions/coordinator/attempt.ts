/** One attempt of a transaction, as run by a commit protocol. `twoPhaseAttempt` implements it for two-phase commit. */

import type { Store } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { KV, type NameParts } from "../names.ts";
import type { Participant, TransactionName } from "../participant.ts";
import type { ParticipantAdapter } from "./participant-adapter.ts";
import type { ParticipantWaits } from "./participant-waits.ts";
import type { RecordedVote } from "./records.ts";
import type { Recovery } from "./recovery.ts";
import type { Slot, Slots } from "./slots.ts";
import { type CommitResult, TwoPhaseRun } from "./two-phase-run.ts";

export interface Attempt {
  readonly name: TransactionName;
  /** Checks a participant before its branch begins. */
  readonly admit?: (participant: Participant<object>) => Promise<void>;
  commit(request: CommitRequest): Commit;
  /** Called when the attempt has ended, with or without a commit. */
  release?(): void;
}

/** The input of a commit: the participants of a transaction whose callback has ended, and the limits on the vote. */
export interface CommitRequest {
  readonly participants: readonly ParticipantAdapter[];
  /** True if the callback failed or a branch could not begin. All branches have then been rolled back. */
  readonly refused: boolean;
  readonly ctx: OperationContext;
  /** The adapters track the votes. A protocol adds the other calls that it needs before it can decide. */
  readonly waits: ParticipantWaits;
  readonly voteTimeoutMs: number;
  /** When the transaction began, in Unix milliseconds. */
  readonly since: number;
}

/** A running commit. Its promises never reject. */
export interface Commit {
  readonly decided: Promise<CommitResult>;
  /** Resolves when every participant has applied the outcome, or the remaining participants are left to recovery. */
  readonly ended: Promise<void>;
  readonly votes: Readonly<Record<string, RecordedVote>>;
  /** The maximum time that the caller waits for `ended` after a commit decision, in ms. Default: `voteTimeoutMs`. */
  readonly applyTimeoutMs?: number;
  /** The participants whose replies are missing, if the protocol is still trying to decide after the vote. */
  readonly pending?: readonly string[] | undefined;
}

export function twoPhaseAttempt({ clock, random }: Store, slots: Slots, recovery: Recovery, slot: Slot): Attempt {
  const parts = (epoch: number): NameParts => ({ realm: slot.pool.realm, slot: slot.id, epoch });
  return {
    name: slot.nextName,
    release: () => slots.release(slot),
    commit: ({ participants, refused, ctx, voteTimeoutMs, since }) => {
      const run = new TwoPhaseRun(
        slot,
        {
          clock,
          random,
          determineOutcome: (epoch) => recovery.determineOutcome(parts(epoch)),
          // The abort is certain if the work failed, because nothing was prepared. It is also certain while the session
          // is alive, because no other process can commit then.
          abandon: async (epoch) =>
            refused || slot.pool.session.check() ? "aborted" : await recovery.abandon(parts(epoch)),
        },
        withSecondVoter(participants),
        { voteTimeoutMs, signal: ctx.signal, since },
      );
      run.begin();
      return run;
    },
  };
}

/**
 * The protocol lets a sole participant commit in one phase. If that participant needs a vote, the coordinator's own store
 * joins with an empty branch, so that the decision is logged as usual.
 */
function withSecondVoter(participants: readonly ParticipantAdapter[]): readonly ParticipantAdapter[] {
  const [sole] = participants;
  if (participants.length > 1 || sole?.needsVote !== true) return participants;
  return [sole, { ...sole, name: KV, prepare: async () => "readOnly", abort: async () => undefined }];
}
