/**
 * Tracks the memberships in the log. The active one is the latest, whether committed or not (Raft thesis §4.1).
 *
 * A membership takes effect when its entry is appended, so truncating that entry must restore the previous one. This
 * class therefore records every membership entry in the log. The base is the membership of the compacted prefix.
 */

import type { MemberId } from "../../../environment.ts";
import { assert, InvariantViolation } from "../../../errors.ts";
import { isVoter, type Membership } from "../membership.ts";

interface MembershipRecord {
  readonly index: number;
  readonly membership: Membership;
}

export class MembershipLog {
  /** Ascending by index, and never empty. The first record took effect at or before the log's first entry. */
  #records: MembershipRecord[];

  constructor(base: Membership, index: number) {
    this.#records = [{ index, membership: base }];
  }

  get active(): Membership {
    return (this.#records.at(-1) as MembershipRecord).membership;
  }

  /** Index of the active membership's entry. */
  get activeIndex(): number {
    return (this.#records.at(-1) as MembershipRecord).index;
  }

  /** Returns the membership in effect at `index`. */
  at(index: number): Membership {
    return this.#recordAt(index).membership;
  }

  /** Returns the index of the entry that introduced `at(index)`, or the base's index if that is the base membership. */
  indexAt(index: number): number {
    return this.#recordAt(index).index;
  }

  #recordAt(index: number): MembershipRecord {
    const record = this.#records.findLast((each) => each.index <= index) ?? this.#records[0];
    assert(record !== undefined, "there is always a membership");
    return record;
  }

  append(index: number, membership: Membership): void {
    if (index <= this.activeIndex)
      throw new InvariantViolation(`membership entry ${index} does not follow the one at ${this.activeIndex}`);
    this.#records.push({ index, membership });
  }

  truncateFrom(index: number): void {
    while (this.activeIndex >= index) {
      if (this.#records.length <= 1)
        throw new InvariantViolation(
          `the membership at ${this.activeIndex} is covered by a snapshot and cannot be dropped`,
        );
      this.#records.pop();
    }
  }

  /** Discards the memberships that were superseded at or before `index`. */
  compact(index: number): void {
    while (this.#records.length > 1 && (this.#records[1] as MembershipRecord).index <= index) this.#records.shift();
  }

  reset(base: Membership, index: number): void {
    this.#records = [{ index, membership: base }];
  }

  /**
   * Whether the member may campaign, which requires it to be a voter in the committed membership or in a later one. A
   * leader that appended its own removal must be able to win again, because its log may be the longest
   * (cowsql/raft#150). A member whose removal is committed must not campaign.
   */
  canCampaign(id: MemberId, commit: number): boolean {
    if (isVoter(this.at(commit), id)) return true;
    return this.#records.some((record) => record.index > commit && isVoter(record.membership, id));
  }
}
