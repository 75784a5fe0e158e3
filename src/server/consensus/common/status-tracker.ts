import type { MemberId } from "../../../environment.ts";
import type { Role, Status } from "../engine.ts";
import type { Membership } from "../membership.ts";

/** The status fields whose changes the replica reacts to. Commit and apply progress is reported separately. */
export type TrackedStatus = Pick<
  Status,
  "role" | "leader" | "epoch" | "membership" | "transferee" | "untrusted" | "diskStalled"
> & { readonly committedInEpoch: boolean };

/** Detects changes in the status fields that the replica reacts to. */
export class StatusTracker {
  #role: Role | null = null;
  #leader: MemberId = 0n;
  #epoch = 0;
  #membership: Membership | null = null;
  #committedInEpoch = false;
  #transferee: MemberId = 0n;
  #untrusted = false;
  #diskStalled = false;

  /** Returns true if any field has changed since the previous call, and on the first call. */
  changed(s: TrackedStatus): boolean {
    if (
      s.role === this.#role &&
      s.leader === this.#leader &&
      s.epoch === this.#epoch &&
      s.membership === this.#membership &&
      s.committedInEpoch === this.#committedInEpoch &&
      s.transferee === this.#transferee &&
      s.untrusted === this.#untrusted &&
      s.diskStalled === this.#diskStalled
    ) {
      return false;
    }
    this.#role = s.role;
    this.#leader = s.leader;
    this.#epoch = s.epoch;
    this.#membership = s.membership;
    this.#committedInEpoch = s.committedInEpoch;
    this.#transferee = s.transferee;
    this.#untrusted = s.untrusted;
    this.#diskStalled = s.diskStalled;
    return true;
  }
}
