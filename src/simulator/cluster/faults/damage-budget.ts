/**
 * Tracks which members' disks have lost or corrupted acknowledged writes, and keeps the damage within what a quorum
 * tolerates. Beyond that no protocol gives any guarantee, so a failed run would be meaningless.
 *
 * A member counts as damaged until a later incarnation is trusted again and has applied everything that was committed
 * at the time of the fault. A restart is required because a running process does not notice a misdirected write. A
 * removed member does not count as damaged.
 */

import type { MemberId } from "../../../environment.ts";
import { knownMemberships } from "../../../server/consensus/invariant-checks/known-memberships.ts";
import { faultTolerance } from "../../../server/consensus/invariant-checks/quorum.ts";
import type { WorldMember } from "../world/member.ts";
import type { World } from "../world/world.ts";

export class DamageBudget {
  readonly #world: World;
  /** For each damaged member, the index that it must apply and the incarnation in which it was damaged. */
  readonly #damaged = new Map<WorldMember, { readonly index: number; readonly incarnation: number }>();

  /** Members whose removal was requested. An abandoned request may still take effect. */
  readonly #leaving = new Set<MemberId>();

  constructor(world: World) {
    this.#world = world;
  }

  /** The IDs of the voters in the committed membership. */
  get voters(): readonly MemberId[] {
    const { members } = this.#world.observer.reference.keyspace;
    return members
      .list()
      .filter(({ isLearner }) => !isLearner)
      .map(({ id }) => id);
  }

  isDamaged(member: WorldMember): boolean {
    this.#dropRecovered();
    return this.#damaged.has(member);
  }

  /**
   * Returns true if this member's disk can be damaged, in addition to those already damaged, without losing committed
   * data. Returns false for a member that is already damaged.
   */
  canDamage(member: WorldMember): boolean {
    this.#dropRecovered();
    if (this.#damaged.has(member)) return false;
    return this.#voterSets().every(
      (voters) =>
        !voters.includes(member.id) ||
        this.#damagedAmong(voters) + this.#neverStarted(voters) + 1 <=
          faultTolerance(voters.length, this.#world.quorums),
    );
  }

  /**
   * Records that the member's removal was requested. The remaining voters may have to form a quorum without it at any
   * later time.
   */
  markLeaving(member: WorldMember): void {
    this.#leaving.add(member.id);
  }

  /**
   * Returns every voter set that may need a quorum: the committed one, those in any member's log, and each of these
   * without the leaving members.
   */
  #voterSets(): (readonly MemberId[])[] {
    const sets: (readonly MemberId[])[] = [this.voters];
    for (const { engine } of this.#world.observer.properties.members.values()) {
      for (const { voters, outgoing } of knownMemberships(engine)) sets.push(voters, outgoing);
    }
    return [...sets, ...sets.map((voters) => voters.filter((id) => !this.#leaving.has(id)))];
  }

  /**
   * Marks a member as damaged.
   *
   * @param detectable whether the loss can be detected from what remains on the disk
   */
  damage(member: WorldMember, detectable: boolean): void {
    this.#damaged.set(member, { index: this.#world.observer.reference.index, incarnation: member.incarnations });
    member.damaged = true;
    this.#world.observer.lost(member, detectable);
  }

  /** Returns true if the remaining voters would tolerate the current damage after this member is removed. */
  canRemove(member: WorldMember): boolean {
    this.#dropRecovered();
    const { voters } = this;
    const remaining = voters.filter((id) => id !== member.id);
    if (remaining.length === 0) return false;
    return this.#damagedAmong(remaining) <= faultTolerance(remaining.length, this.#world.quorums);
  }

  /**
   * Counts voters that were added but have never started. They cannot join until the existing members can commit their
   * addition.
   */
  #neverStarted(voters: readonly MemberId[]): number {
    return voters.filter((id) => this.#world.byId(id) === null).length;
  }

  #damagedAmong(voters: readonly MemberId[]): number {
    return [...this.#damaged.keys()].filter(({ id }) => voters.includes(id)).length;
  }

  #dropRecovered(): void {
    for (const [member, { index, incarnation }] of this.#damaged) {
      if (member.state === "removed") {
        this.#damaged.delete(member);
        continue;
      }
      const status = member.serving ? member.replica?.status().engine : undefined;
      if (status === undefined || member.incarnations <= incarnation || status.untrusted || status.applied < index)
        continue;
      this.#damaged.delete(member);
      member.damaged = false;
    }
  }
}
