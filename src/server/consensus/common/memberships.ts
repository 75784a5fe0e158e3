/**
 * Which membership is in force: the newest in the log, committed or not (thesis §4.1).
 *
 * A membership takes effect when its entry is appended, so dropping that entry must bring the one before back. The
 * entries of the log's tail are remembered here with their memberships; what lies behind a snapshot is the base.
 */

import type { MemberId } from "../../../environment.ts";
import { assert, InvariantViolation } from "../../../errors.ts";
import { isVoter, type Membership } from "../membership.ts";

interface MembershipRecord {
  readonly index: number;
  readonly membership: Membership;
}

export class MembershipLog {
  /** Ascending by index, never empty: the first is in force at or before the log's first entry. */
  #records: MembershipRecord[];

  constructor(base: Membership, index: number) {
    this.#records = [{ index, membership: base }];
  }

  get active(): Membership {
    return (this.#records.at(-1) as MembershipRecord).membership;
  }

  /** Index of the entry that brought the active membership. */
  get activeIndex(): number {
    return (this.#records.at(-1) as MembershipRecord).index;
  }

  /** The membership in force once everything up to `index` is committed. */
  at(index: number): Membership {
    return this.#recordAt(index).membership;
  }

  /** Index of the entry that brought the membership of `at(index)`; of the base, its own. */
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

  /** Forgets memberships that were replaced at or before `index`. */
  compact(index: number): void {
    while (this.#records.length > 1 && (this.#records[1] as MembershipRecord).index <= index) this.#records.shift();
  }

  reset(base: Membership, index: number): void {
    this.#records = [{ index, membership: base }];
  }

  /**
   * Whether the member may stand for election: it votes in the committed membership or in any later one. The leader
   * that appended its own removal must be able to win again, because its log may be the longest (cowsql/raft#150); a
   * member whose removal is committed must not.
   */
  canCampaign(id: MemberId, commit: number): boolean {
    if (isVoter(this.at(commit), id)) return true;
    return this.#records.some((record) => record.index > commit && isVoter(record.membership, id));
  }
}
