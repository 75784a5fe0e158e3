/** A member's epoch never decreases, in memory or on disk, and a member restarts with at least its persisted epoch. */
import type { Effects, EngineStart } from "../engine.ts";
import type { EngineInspector } from "../inspect.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class MonotonicEpoch implements Property {
  readonly name = "monotonic epoch";
  readonly source = "Raft §5.1; CCF MonotonicTermProp";
  readonly #inspector: EngineInspector;
  readonly #writtenEpochs = new Map<ObservedMember, number>();

  constructor(inspector: EngineInspector) {
    this.#inspector = inspector;
  }

  started(member: ObservedMember, { state }: EngineStart): void {
    const epoch = this.#epochOf(state);
    this.#writtenEpochs.set(member, epoch);
    if (member.status.epoch < epoch) {
      violated(this, member, `starts in epoch ${member.status.epoch}, but its persisted epoch is ${epoch}`, {
        durableEpoch: epoch,
      });
    }
  }

  stepped(member: ObservedMember): void {
    const { before, status } = member;
    if (status.epoch < before.epoch)
      violated(this, member, `decreased its epoch from ${before.epoch} to ${status.epoch}`);
  }

  drained(member: ObservedMember, { write }: Effects): void {
    if (write === null || write.state === null) return;
    const epoch = this.#epochOf(write.state);
    const writtenEpoch = this.#writtenEpochs.get(member) ?? 0;
    if (epoch < writtenEpoch)
      violated(this, member, `writes epoch ${epoch} after writing epoch ${writtenEpoch}`, { writtenEpoch });
    this.#writtenEpochs.set(member, epoch);
  }

  #epochOf(state: Uint8Array | null): number {
    return state === null ? 0 : (this.#inspector.state(state)?.epoch ?? 0);
  }
}
