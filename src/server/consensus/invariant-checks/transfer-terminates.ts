/**
 * A hand-over of leadership comes about or is given up: while it lasts the leader takes no proposals.
 *
 * Counted is time as the leader could notice it (`ObservedMember.awakeMs`), and far more of it than any protocol takes.
 */
import type { MemberId } from "../../../environment.ts";
import type { Input } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

/** Election timeouts that one hand-over may take. */
const GRACE_TIMEOUTS = 4;

interface ObservedTransfer {
  readonly epoch: number;
  readonly to: MemberId;
  /** By the leader's awake time. */
  readonly since: number;
}

export class TransferTerminates implements Property {
  readonly name = "leadership transfer terminates";
  readonly source = "Raft thesis §3.10; etcd-io/raft TestLeaderTransferTimeout";
  readonly #transfers = new Map<ObservedMember, ObservedTransfer>();

  started(member: ObservedMember): void {
    this.#transfers.delete(member);
  }

  stepped(member: ObservedMember, input: Input): void {
    const { now, awakeMs, options } = member;
    if (input.type !== "tick" || now.role !== "leader") return;
    const to = member.engine.status.transferee;
    if (to === 0n) {
      this.#transfers.delete(member);
      return;
    }
    const known = this.#transfers.get(member);
    if (known === undefined || known.epoch !== now.epoch || known.to !== to) {
      this.#transfers.set(member, { epoch: now.epoch, to, since: awakeMs });
      return;
    }
    const elapsedMs = awakeMs - known.since;
    if (elapsedMs <= GRACE_TIMEOUTS * options.electionTimeoutMs) return;
    violated(
      this,
      member,
      `has been transferring epoch ${now.epoch} to ${to.toString(16)} for ${Math.round(elapsedMs)} ms (election timeout ${options.electionTimeoutMs} ms)`,
      { to, elapsedMs },
    );
  }
}
