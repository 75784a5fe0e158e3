/**
 * State and helpers shared by the fault schedules of a swarm run: the cluster, the seeded PRNG, and the basic actions.
 */
import type { MemberId } from "../../../environment.ts";
import type { SeededRandom } from "../random.ts";
import type { Cluster } from "./cluster.ts";

export class ScenarioContext {
  readonly cluster: Cluster;
  readonly random: SeededRandom;
  readonly ids: readonly MemberId[];
  /** The maximum deviation of a clock's rate from 1. */
  readonly clockDrift: number;
  /** The member that may have lost acknowledged entries, if any. At most one member is damaged at a time. */
  #damagedMember: MemberId | null = null;
  #nextValue = 1;

  constructor(cluster: Cluster, random: SeededRandom, ids: readonly MemberId[], clockDrift: number) {
    this.cluster = cluster;
    this.random = random;
    this.ids = ids;
    this.clockDrift = clockDrift;
  }

  randomMember(): MemberId {
    return this.randomElement(this.ids);
  }

  randomElement<T>(list: readonly T[]): T {
    return list[this.random.below(list.length)] as T;
  }

  randomSubset<T>(list: readonly T[], probability: number): T[] {
    return list.filter(() => this.random.bernoulli(probability));
  }

  /** Returns the leader, or 0n if there is none or it is paused. */
  runningLeader(): MemberId {
    const { leader } = this.cluster;
    return leader === 0n || this.cluster.member(leader).paused ? 0n : leader;
  }

  isRunning(id: MemberId): boolean {
    const member = this.cluster.member(id);
    return member.up && !member.paused;
  }

  peersOf(id: MemberId): MemberId[] {
    return this.ids.filter((other) => other !== id);
  }

  /** Proposes a unique command with `bytes` bytes of padding (random by default). */
  propose(
    id: MemberId,
    bytes: number = this.random.bernoulli(0.1) ? this.random.below(1500) : this.random.below(40),
  ): void {
    const data = new Uint8Array(4 + bytes);
    new DataView(data.buffer).setUint32(0, this.#nextValue++);
    this.cluster.propose(id, data);
  }

  /** Sends a read to every running member that considers itself the leader. */
  readFromLeaders(): void {
    for (const id of this.ids) {
      if (this.isRunning(id) && this.cluster.engine(id).status.role === "leader") this.cluster.read(id);
    }
  }

  /** Runs for `totalMs` in random steps that average `stepMs`, and calls `action` before each step. */
  runInSteps(totalMs: number, stepMs: number, action: () => void): void {
    const end = this.cluster.time + totalMs;
    while (this.cluster.time < end) {
      action();
      this.cluster.run(this.random.between(0, 2 * stepMs));
    }
  }

  /** Runs event by event until `condition` holds. Returns false if it does not hold within `withinMs`. */
  waitFor(condition: () => boolean, withinMs: number): boolean {
    const end = this.cluster.time + withinMs;
    while (!condition()) if (!this.cluster.advance(end)) return false;
    return true;
  }

  /**
   * Repairs all links, members and disks, waits up to 4 s for a leader to commit in its epoch, and then runs for up to
   * 400 ms more. Returns the leader, or 0n if there is none.
   */
  stabilize(): MemberId {
    const { cluster } = this;
    cluster.heal();
    for (const id of this.ids) {
      cluster.start(id);
      if (cluster.member(id).paused) cluster.resume(id);
      cluster.member(id).diskDelayMs = 1;
      cluster.finishWrites(id, 1);
    }
    this.waitFor(() => {
      const { leader } = cluster;
      return leader !== 0n && cluster.engine(leader).status.settled;
    }, 4_000);
    // Run for a random time, usually long enough for a heartbeat round to establish a lease.
    cluster.run(this.random.between(0, 400));
    return this.runningLeader();
  }

  /** Returns the other voters in `leader`'s membership that exist in the simulation. */
  votersExcept(leader: MemberId): MemberId[] {
    const { voters } = this.cluster.engine(leader).status.membership;
    return voters.filter((id) => id !== leader && this.ids.includes(id));
  }

  /**
   * Crashes a member, discards a random suffix of its log (acknowledged or not) or undoes its last truncation, and
   * restarts it as untrusted. Does nothing if any member is still damaged, or if this member is down or untrusted.
   */
  damage(id: MemberId): void {
    const { cluster, random } = this;
    const member = cluster.member(id);
    if (this.#damagedMember !== null || !member.up || member.engine?.status.untrusted === true) return;
    cluster.crash(id, "keepRandomPrefix");
    const { disk } = member;
    const lostCount = random.below(disk.entries.length + 1);
    // The lost writes may include a truncation. The replaced entries then reappear, and the hard state is newer than
    // the log.
    if (disk.beforeTruncation !== null && lostCount % 3 === 0) disk.entries = [...disk.beforeTruncation];
    else disk.entries.splice(disk.entries.length - lostCount, lostCount);
    disk.untrusted = true;
    cluster.properties.recordDataLoss(id);
    this.#damagedMember = id;
    cluster.start(id);
  }

  /** Allows another member to be damaged, once the damaged member is trusted again and has persisted that. */
  clearDamageIfRecovered(): void {
    if (this.#damagedMember === null) return;
    const { engine, disk } = this.cluster.member(this.#damagedMember);
    if (engine === null || engine.status.untrusted || disk.inFlight.length > 0) return;
    disk.untrusted = false;
    this.#damagedMember = null;
  }

  /** Tells every other member that its link to `peer` is lost. Does not cut the links. */
  reportLinkLost(peer: MemberId): void {
    for (const id of this.peersOf(peer)) this.cluster.feed(id, { type: "linkLost", peer });
  }
}
