/**
 * Checks that an acceptor's promised round never decreases, even across restarts, and that it never records an
 * acceptance in a round above the promised one. A member that lost data or restarts untrusted may restart in a lower
 * round.
 */
import { DecodeError } from "../../bytes.ts";
import type { Effects, EngineStart } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type Property, violated } from "../../invariant-checks/property.ts";
import { decodeHardState, type HardState } from "../hard-state.ts";

export class MonotonicBallots implements Property {
  readonly name = "monotonic ballots";
  readonly source =
    "Paxos.tla, maxBal; trex AcceptPropertyTests; palantir/atlasdb#1508 (a wiped acceptor promises again)";
  readonly #promised = new Map<ObservedMember, number>();

  starting(member: ObservedMember, { state, untrusted }: EngineStart): void {
    const { durableState, loss } = member;
    if (durableState === null || loss !== "none" || untrusted) return;
    const promised = decodeHardState(durableState).round;
    const actual = state === null ? 0 : decodeHardState(state).round;
    if (actual < promised)
      violated(this, member, `restarts in round ${actual}, but had durably promised round ${promised}`);
  }

  started(member: ObservedMember, { state }: EngineStart): void {
    this.#promised.set(member, state === null ? 0 : decodeHardState(state).round);
  }

  drained(member: ObservedMember, { write }: Effects): void {
    if (write === null || write.state === null) return;
    const { round } = this.#decodeState(member, write.state);
    const promised = this.#promised.get(member) ?? 0;
    if (round < promised)
      violated(this, member, `lowers its persisted round from ${promised} to ${round}`, { promised });
    this.#promised.set(member, round);
  }

  /**
   * Decodes a hard state. The decoder rejects acceptances in a round above the promised one, which is reported as a
   * violation.
   */
  #decodeState(member: ObservedMember, state: Uint8Array): HardState {
    try {
      return decodeHardState(state);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return violated(this, member, `writes an invalid hard state: ${error.message}`);
    }
  }
}
