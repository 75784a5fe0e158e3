/**
 * Liveness checks for the end of a run. The cluster is repaired and must then make progress within a bounded time:
 * first with only a healthy quorum, while every other member has a new, lasting fault, and then with all members.
 *
 * In the first check, a member outside the quorum may be unable to receive or send, partially connected, crashed,
 * paused, or waiting for its disk. It may be the leader or the target of a leadership transfer. The quorum must make
 * progress regardless.
 */
import type { MemberId } from "../../../environment.ts";
import { knownMemberships } from "../invariant-checks/known-memberships.ts";
import { canMakeProgress, faultTolerance } from "../invariant-checks/quorum.ts";
import { SafetyViolation } from "../invariant-checks/violation.ts";
import { isJoint, type Membership } from "../membership.ts";
import type { Cluster } from "./cluster.ts";
import type { ScenarioContext } from "./scenario-context.ts";

/** The maximum number of attempts to make progress. Each gives its requests 500 ms of virtual time. */
const MAX_ATTEMPTS = 60;

export class LivenessCheck {
  readonly #context: ScenarioContext;
  readonly #cluster: Cluster;
  readonly #ids: readonly MemberId[];
  readonly #reportLinks: boolean;

  /** @param reportLinks whether members are notified when links are restored. */
  constructor(context: ScenarioContext, reportLinks: boolean) {
    this.#context = context;
    this.#cluster = context.cluster;
    this.#ids = context.ids;
    this.#reportLinks = reportLinks;
  }

  run(): void {
    Object.assign(this.#cluster.network, { lossRate: 0, duplicateRate: 0, maxDelayMs: 2 });
    this.#repair(this.#ids);
    this.#checkHealthyQuorum();
    this.#repair(this.#ids);
    this.#checkAllMembers();
  }

  /** Immediately repairs these members and the links between them. */
  #repair(ids: readonly MemberId[]): void {
    const cluster = this.#cluster;
    for (const id of ids) {
      cluster.start(id);
      cluster.resume(id);
      cluster.member(id).diskDelayMs = 1;
      cluster.finishWrites(id, 1);
    }
    for (const a of ids) {
      for (const b of ids) {
        if (a === b) continue;
        cluster.network.cutLinks.delete(`${a}>${b}`);
        if (this.#reportLinks) cluster.feed(a, { type: "linkUp", peer: b });
      }
    }
  }

  #checkHealthyQuorum(): void {
    const quorum = this.#chooseQuorum();
    if (quorum === null) return;
    const cluster = this.#cluster;
    const outside = this.#ids.filter((id) => !quorum.includes(id));
    const { random } = this.#context;
    const leader = this.#context.runningLeader();
    if (leader !== 0n && random.bernoulli(0.4)) cluster.transfer(leader, this.#context.randomMember());
    for (const id of outside) this.#injectFault(id);
    // Some faults take effect only after a delay. Run for a random time first, so that a write that commits before then
    // does not count as progress.
    for (let steps = random.below(16); steps > 0; steps--) this.#proposeToAllLeaders();
    const proposalIds: number[] = [];
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      proposalIds.push(...this.#proposeToAllLeaders());
      if (proposalIds.some((proposalId) => cluster.isCommitted(proposalId))) return;
    }
    const names = quorum.map((id) => id.toString(16)).join(",");
    throw new SafetyViolation(
      "a healthy quorum makes progress",
      `quorum ${names} committed no proposal within ${MAX_ATTEMPTS / 2} s`,
      {
        outside,
      },
    );
  }

  /**
   * Submits a proposal to every running member that considers itself the leader, then runs for 500 ms. Returns the
   * proposal IDs.
   */
  #proposeToAllLeaders(): number[] {
    const cluster = this.#cluster;
    const leaders = this.#ids.filter(
      (id) => this.#context.isRunning(id) && cluster.engine(id).status.role === "leader",
    );
    const proposalIds = leaders.map((id) => cluster.propose(id, new Uint8Array([4, 5, 6])));
    cluster.run(500);
    return proposalIds;
  }

  /**
   * Picks a random, often minimal, set of trusted members that forms a quorum in every membership that any member uses,
   * and includes a member whose log reaches the committed index. The leader is likely to be excluded. Returns null if
   * the trusted members cannot form such a set.
   */
  #chooseQuorum(): MemberId[] | null {
    const { random } = this.#context;
    const status = (id: MemberId) => this.#cluster.engine(id).status;
    const committed = this.#cluster.properties.committed;
    const memberships: Membership[] = this.#ids.flatMap((id) => knownMemberships(this.#cluster.engine(id)));
    const current = committed.membershipAt(committed.lastIndex);
    if (current !== null) memberships.push(current);
    // In Paxos, the new voters may have empty logs just after a membership change, so the set must include a member
    // with an up-to-date log.
    const isSufficient = (ids: readonly MemberId[]): boolean =>
      ids.some((id) => status(id).lastIndex >= committed.lastIndex) &&
      memberships.every((membership) => canMakeProgress(membership, this.#cluster.quorums, (id) => ids.includes(id)));
    let chosen = this.#ids.filter((id) => !status(id).untrusted);
    if (!isSufficient(chosen)) return null;
    const { leader } = this.#cluster;
    const order = chosen.map((id) => ({ id, rank: id === leader ? random.fraction() / 3 : random.fraction() }));
    order.sort((a, b) => a.rank - b.rank);
    for (const { id } of order.slice(0, 1 + random.below(order.length))) {
      const remaining = chosen.filter((other) => other !== id);
      if (isSufficient(remaining)) chosen = remaining;
    }
    return chosen;
  }

  /** Injects a random lasting fault into a member outside the quorum. */
  #injectFault(id: MemberId): void {
    const { random } = this.#context;
    const cluster = this.#cluster;
    const others = this.#ids.filter((other) => other !== id);
    const kind = random.below(7);
    if (kind === 0) cluster.crash(id, "keepRandomPrefix");
    else if (kind === 1) cluster.pause(id);
    else if (kind === 2) cluster.member(id).diskDelayMs = Number.POSITIVE_INFINITY;
    else if (kind === 3) for (const other of others) cluster.network.cutOneWay(other, id);
    else if (kind === 4) for (const other of others) cluster.network.cutOneWay(id, other);
    else if (kind === 5) {
      for (const other of others) {
        if (random.bernoulli(0.5)) cluster.network.cutOneWay(other, id);
        if (random.bernoulli(0.5)) cluster.network.cutOneWay(id, other);
      }
    } else cluster.isolate(id);
  }

  /**
   * Checks that a leader is elected, all members converge, and writes and reads succeed. Skipped if the cluster may
   * lack a trusted quorum.
   */
  #checkAllMembers(): void {
    const cluster = this.#cluster;
    if (this.#mayLackTrustedQuorum()) return;
    // Leadership may still be moving because of priorities or stalled disks, so retry until it is stable.
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const leader = this.#elect();
      const proposalId = cluster.propose(leader, new Uint8Array([1, 2, 3]));
      const readsBefore = cluster.completedReads.length;
      cluster.read(leader);
      cluster.run(500);
      const isStable = !isJoint(cluster.engine(leader).status.membership);
      const completed = cluster.isCommitted(proposalId) && cluster.completedReads.length > readsBefore;
      if (isStable && completed && cluster.haveConverged(this.#currentMembers())) return;
    }
    throw new SafetyViolation(
      "all members converge",
      `no progress for ${MAX_ATTEMPTS / 2} s after the faults ended`,
      {},
    );
  }

  #elect(): MemberId {
    try {
      return this.#cluster.elect(30_000);
    } catch (error) {
      // A timeout is a plain `Error`. Named errors, such as a `SafetyViolation`, are rethrown unchanged.
      if (!(error instanceof Error) || error.name !== "Error") throw error;
      throw new SafetyViolation("all members converge", error.message, {});
    }
  }

  #currentMembers(): MemberId[] {
    const { membership } = this.#cluster.engine(this.#elect()).status;
    return [...membership.voters, ...membership.outgoing, ...membership.learners];
  }

  /**
   * Returns true if an untrusted member may leave the cluster without a trusted quorum, for example with two voters or
   * a phase 2 quorum of one. A correct cluster may then be unable to elect a leader.
   */
  #mayLackTrustedQuorum(): boolean {
    const statuses = this.#ids.map((id) => this.#cluster.engine(id).status);
    const memberships = this.#ids.flatMap((id) => knownMemberships(this.#cluster.engine(id)));
    const toleratesNoFaults = memberships.some(
      ({ voters }) => faultTolerance(voters.length, this.#cluster.quorums) < 1,
    );
    return statuses.some(({ untrusted }) => untrusted) && toleratesNoFaults;
  }
}
