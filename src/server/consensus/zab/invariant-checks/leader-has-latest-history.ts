import type { MemberId } from "../../../../environment.ts";
import type { InspectedMessage } from "../../inspect.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { isElectionQuorum } from "../../invariant-checks/quorum.ts";
import { compareHistories, describeHistory, type History } from "../history.ts";
import { currentEpochOf } from "./current-epoch.ts";

interface Acceptance {
  /** The prospective leader that proposed the epoch. */
  readonly proposer: MemberId;
  /**
   * The member's history when it accepted the epoch. From then on it appends no entries from leaders of earlier epochs.
   */
  readonly history: History;
}

/**
 * A leader's epoch was accepted by a quorum in which no member had a later history, so the leader has every entry
 * committed earlier. This check fails as soon as a leader without such a quorum is established, whereas the other
 * checks fail only once a committed entry is lost.
 */
export class LeaderHasLatestHistory implements Property {
  readonly name = "leader has latest history";
  readonly source = "Zab (DSN 2011) §V, phase 1; Zab.tla LeaderProcessACKEPOCH; ZooKeeper Leader.waitForEpochAck";
  /** The recorded acceptances, keyed by epoch and then by member. */
  readonly #acceptances = new Map<number, Map<MemberId, Acceptance>>();

  messageSeen(sender: ObservedMember, to: MemberId, { vote, epoch }: InspectedMessage): void {
    if (vote === null) return;
    const acceptances = this.#acceptances.get(epoch) ?? new Map<MemberId, Acceptance>();
    this.#acceptances.set(epoch, acceptances);
    if (acceptances.has(sender.id)) return;
    acceptances.set(sender.id, { proposer: vote === "sender" ? sender.id : to, history: historyOf(sender) });
  }

  stepped(member: ObservedMember): void {
    const { before, status, options } = member;
    if (status.role !== "leader" || member.remainsLeader) return;
    const acceptances = this.#acceptances.get(status.epoch);
    const leaderHistory = acceptances?.get(member.id)?.history;
    // A single voter sends no LEADERINFO, so there is nothing to check.
    if (acceptances === undefined || leaderHistory === undefined) return;
    const countsTowardQuorum = (id: MemberId): boolean => {
      const acceptance = acceptances.get(id);
      return acceptance?.proposer === member.id && compareHistories(acceptance.history, leaderHistory) <= 0;
    };
    if (isElectionQuorum(before.membership, options, countsTowardQuorum)) return;
    const membersAhead = [...acceptances].filter(
      ([id, { proposer }]) => proposer === member.id && !countsTowardQuorum(id),
    );
    const details = membersAhead
      .map(([id, { history }]) => `member ${id.toString(16)} had ${describeHistory(history)}`)
      .join("; ");
    violated(
      this,
      member,
      `becomes leader of epoch ${status.epoch} with history (${describeHistory(leaderHistory)}), but members that accepted the epoch had a later history: ${details}`,
    );
  }
}

/** Returns the member's history, including its writes that are not yet durable. */
function historyOf({ inflight, durableState, written }: ObservedMember): History {
  const state = inflight.findLast((write) => write.state !== null)?.state ?? durableState;
  const index = written.lastIndex;
  return { epoch: currentEpochOf(state), last: { index, epoch: written.epochAt(index) ?? 0 } };
}
