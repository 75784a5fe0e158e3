import type { MemberId } from "../../../../environment.ts";
import type { InspectedMessage } from "../../inspect.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { isElectionQuorum } from "../../invariant-checks/quorum.ts";
import { compareHistories, describeHistory, type History } from "../history.ts";
import { currentEpochOf } from "./current-epoch.ts";

interface Acceptance {
  /** Who prepared the epoch. */
  readonly proposer: MemberId;
  /** What the member knew. It takes nothing of earlier epochs any more. */
  readonly history: History;
}

/**
 * Whoever leads an epoch has it accepted by a quorum of which nobody knew more: whatever was committed before is known to
 * one of them. It fails as soon as such a leader is there; others need an entry that was committed and is dropped.
 */
export class LeaderHasLatestHistory implements Property {
  readonly name = "leader has latest history";
  readonly source = "Zab (DSN 2011) §V, phase 1; Zab.tla LeaderProcessACKEPOCH; ZooKeeper Leader.waitForEpochAck";
  /** By epoch, then by member. */
  readonly #accepted = new Map<number, Map<MemberId, Acceptance>>();

  messageSeen(sender: ObservedMember, to: MemberId, { vote, epoch }: InspectedMessage): void {
    if (vote === null) return;
    const accepted = this.#accepted.get(epoch) ?? new Map<MemberId, Acceptance>();
    this.#accepted.set(epoch, accepted);
    if (accepted.has(sender.id)) return;
    accepted.set(sender.id, { proposer: vote === "sender" ? sender.id : to, history: historyOf(sender) });
  }

  stepped(member: ObservedMember): void {
    const { before, now, options } = member;
    if (now.role !== "leader" || member.staysLeader) return;
    const accepted = this.#accepted.get(now.epoch);
    const own = accepted?.get(member.id)?.history;
    // Who is alone asks nobody.
    if (accepted === undefined || own === undefined) return;
    const counts = (id: MemberId): boolean => {
      const other = accepted.get(id);
      return other?.proposer === member.id && compareHistories(other.history, own) <= 0;
    };
    if (isElectionQuorum(before.membership, options, counts)) return;
    const ahead = [...accepted].filter(([id, { proposer }]) => proposer === member.id && !counts(id));
    const details = ahead.map(([id, { history }]) => `${id.toString(16)} had ${describeHistory(history)}`).join("; ");
    violated(
      this,
      member,
      `leads epoch ${now.epoch} from ${describeHistory(own)}, but members that accepted it had a later history: ${details}`,
    );
  }
}

function historyOf({ inflight, durableState, written }: ObservedMember): History {
  const state = inflight.findLast((write) => write.state !== null)?.state ?? durableState;
  const index = written.last;
  return { epoch: currentEpochOf(state), last: { index, epoch: written.epochAt(index) ?? 0 } };
}
