/**
 * A leadership transfer eventually completes or is aborted. The leader refuses proposals while one is in progress.
 *
 * Time excludes process pauses (`ObservedMember.runningMs`), and the limit is far above what any protocol needs.
 */
import type { MemberId } from "../../../environment.ts";
import type { Input } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

/** Number of election timeouts that a transfer may take. */
const GRACE_TIMEOUTS = 4;

interface ObservedTransfer {
  readonly epoch: number;
  readonly to: MemberId;
  /** When the transfer was first observed, in the leader's `runningMs`. */
  readonly startedAt: number;
}

export class TransferTerminates implements Property {
  readonly name = "leadership transfer terminates";
  readonly source = "Raft thesis §3.10; etcd-io/raft TestLeaderTransferTimeout";
  readonly #transfers = new Map<ObservedMember, ObservedTransfer>();

  started(member: ObservedMember): void {
    this.#transfers.delete(member);
  }

  stepped(member: ObservedMember, input: Input): void {
    const { status, runningMs, options } = member;
    if (input.type !== "tick" || status.role !== "leader") return;
    const to = member.engine.status.transferee;
    if (to === 0n) {
      this.#transfers.delete(member);
      return;
    }
    const observed = this.#transfers.get(member);
    if (observed === undefined || observed.epoch !== status.epoch || observed.to !== to) {
      this.#transfers.set(member, { epoch: status.epoch, to, startedAt: runningMs });
      return;
    }
    const elapsedMs = runningMs - observed.startedAt;
    if (elapsedMs <= GRACE_TIMEOUTS * options.electionTimeoutMs) return;
    violated(
      this,
      member,
      `has been transferring leadership of epoch ${status.epoch} to member ${to.toString(16)} for ${Math.round(elapsedMs)} ms (election timeout ${options.electionTimeoutMs} ms)`,
      { to, elapsedMs },
    );
  }
}
