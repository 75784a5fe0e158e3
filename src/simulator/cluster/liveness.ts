/**
 * The liveness check, which runs in two phases.
 *
 * First, faults are removed within a randomly chosen quorum while all other members stay faulty. Every member of that
 * quorum must respond to requests within a time bound. The workload stops halfway through the bound, because the
 * randomized limits can be so small that, while writes continue, a member cannot install a snapshot before the others
 * take the next one.
 *
 * Then all faults are removed. All members must converge to the same state, and all watchers must receive their events.
 * If the first phase had no quorum, a voter that has been added must also join.
 */

import type { MemberId } from "../../environment.ts";
import { knownMemberships } from "../../server/consensus/invariant-checks/known-memberships.ts";
import { canMakeProgress } from "../../server/consensus/invariant-checks/quorum.ts";
import { isMember, type Membership } from "../../server/consensus/membership.ts";
import { SeededRandom } from "../../server/consensus/random.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { isWatched } from "./checkers/watch-guarantees.ts";
import { putRequest } from "./clients/kv-client.ts";
import type { Workload } from "./clients/workload.ts";
import { describeStall } from "./describe-stall.ts";
import type { Nemesis } from "./faults/nemesis.ts";
import type { ClientRequest } from "./history.ts";
import { fingerprintOf } from "./reference-history.ts";
import { ClientLink } from "./world/client-link.ts";
import type { WorldMember } from "./world/member.ts";
import type { World } from "./world/world.ts";

/** Virtual time within which a healthy quorum must respond, and within which all members must converge. */
const BOUND_MS = 30_000;
const PROBE_RETRY_MS = 100;
/**
 * Errors that count as a response to a probe. A learner rejects the probes, and a cluster over its quota rejects
 * writes.
 */
const EXPECTED_ERRORS = /learner|database space exceeded/;

/** A request that must get a response within the time bound. */
interface Probe {
  readonly description: string;
  status: string;
  done: boolean;
}

export class Liveness {
  readonly #world: World;
  readonly #nemesis: Nemesis;
  readonly #workload: Workload;
  readonly #random: SeededRandom;

  constructor(world: World, nemesis: Nemesis, workload: Workload) {
    this.#world = world;
    this.#nemesis = nemesis;
    this.#workload = workload;
    this.#random = new SeededRandom(world.plan.seed ^ 0x6c697665);
  }

  /**
   * Runs both phases, and reports a violation if a condition is not met in time.
   * @param afterHeal called once all faults are removed, to wait for other activity that must finish before the members
   * can converge
   */
  async run(afterHeal: () => Promise<void> | undefined = () => undefined): Promise<void> {
    const world = this.#world;
    this.#nemesis.end();
    const quorum = this.#chooseQuorum();
    if (quorum !== null) {
      this.#clearFaults(quorum);
      world.trace.note("world", `healthy from now on: ${quorum.map(({ name }) => name).join(", ")}`);
      const probes = quorum.flatMap((member) => this.#probe(member));
      world.later(BOUND_MS / 2, () => this.#workload.stop());
      await this.#expectWithinBound(
        () => probes.every(({ done }) => done),
        "a healthy quorum responds",
        () => probes.filter(({ done }) => !done).map(({ description, status }) => `${description}: ${status}`),
      );
    }
    if (world.violation !== null) return;
    this.#workload.stop();
    this.#nemesis.heal();
    this.#clearFaults(world.members);
    world.trace.note("world", "everything is healthy from now on");
    await afterHeal();
    if (world.violation !== null) return;
    await this.#expectWithinBound(
      () => this.#hasConverged(),
      "all members converge",
      () => [],
    );
    if (world.violation !== null) return;
    // A cluster that can commit nothing until its new voter joins has converged too.
    if (quorum === null && this.#describeUnjoinedVoters().length > 0) {
      await this.#expectWithinBound(
        () => this.#describeUnjoinedVoters().length === 0,
        "an added voter joins",
        () => this.#describeUnjoinedVoters(),
      );
    }
    if (world.violation !== null) return;
    this.#stopUnjoinedMembers();
    await this.#expectWithinBound(
      () => this.#describeLaggingWatchers().length === 0,
      "watchers receive all events",
      () => this.#describeLaggingWatchers(),
    );
  }

  async #expectWithinBound(condition: () => boolean, property: string, describePending: () => string[]): Promise<void> {
    const world = this.#world;
    const conditionMet = await world.timeline.run(BOUND_MS, () => world.violation !== null || condition());
    if (conditionMet) return;
    const lines = [`not within ${BOUND_MS} ms of virtual time`, ...describePending(), ...describeStall(world)];
    world.violated(property, lines.join("\n"));
  }

  /**
   * Chooses members that form a quorum in every membership that may be in use. Returns null if too many members are
   * permanently lost.
   */
  #chooseQuorum(): WorldMember[] | null {
    const world = this.#world;
    const candidates = world.members.filter(
      (member) =>
        world.isInCluster(member) && member.state !== "refusing" && !this.#nemesis.damageBudget.isDamaged(member),
    );
    // If no membership is committed yet, all initial members are required.
    if (world.observer.reference.index === 0)
      return candidates.length === world.plan.cluster.members ? candidates : null;
    const memberships = this.#memberships(candidates);
    const isQuorum = (members: readonly WorldMember[]): boolean => {
      const ids = new Set<MemberId>(members.map(({ id }) => id));
      return memberships.every((membership) => canMakeProgress(membership, world.quorums, (id) => ids.has(id)));
    };
    if (!isQuorum(candidates)) return null;
    const chosen = [...candidates];
    for (let attempts = this.#random.below(3); attempts > 0; attempts--) {
      const at = this.#random.below(chosen.length);
      const without = chosen.toSpliced(at, 1);
      if (isQuorum(without)) chosen.splice(at, 1);
    }
    return chosen;
  }

  /** Returns the committed membership and those that `members` know of, which may be uncommitted. */
  #memberships(members: readonly WorldMember[]): Membership[] {
    const { properties, reference } = this.#world.observer;
    const known = [reference.membership];
    for (const { id } of members) {
      const observed = properties.members.get(id);
      if (observed !== undefined) known.push(...knownMemberships(observed.engine));
    }
    return known;
  }

  /** Describes each voter that a running member counts, but whose ID no process has taken. */
  #describeUnjoinedVoters(): string[] {
    const world = this.#world;
    // A member that refuses to start never joins.
    if (world.observer.reference.index === 0 || world.members.some(({ state }) => state === "refusing")) return [];
    return world.members
      .filter((member) => world.isInCluster(member))
      .flatMap(({ name, replica }) =>
        (replica?.status().engine.membership.voters ?? [])
          .filter((voter) => !world.members.some(({ id }) => id === voter))
          .map((voter) => `${name} waits for the voter ${voter.toString(16)}`),
      );
  }

  /**
   * Removes all faults from `members` and from the links between them, and restarts any that are down or stopping. Also
   * disables message faults on all links.
   */
  #clearFaults(members: readonly WorldMember[]): void {
    const world = this.#world;
    const { network } = world;
    for (const member of members) {
      const { disk } = member.machine;
      disk.hangs = () => false;
      disk.fails = () => false;
      disk.capacity = Number.POSITIVE_INFINITY;
      disk.unhang();
      world.resetDiskLatency(member);
      member.cutFromClients = false;
      member.machine.rate = 1;
      member.resume();
      member.supervised = true;
      if (member.state === "stopping") member.die(false);
      if (member.state === "down") member.start();
      for (const other of members) {
        if (other !== member) network.heal(member.machine.host, other.machine.host);
      }
    }
    world.messageFaults = { loss: 0, duplication: 0, delay: 0, maxDelayMs: 0 };
  }

  /**
   * Permanently stops each member whose addition is no longer in any log. It would wait to join forever, and stopping
   * it makes its watchers move to another member. A removed member is left running, because it must learn of its
   * removal and exit by itself.
   */
  #stopUnjoinedMembers(): void {
    const world = this.#world;
    const { keyspace } = world.observer.reference;
    const memberships = this.#memberships(world.members.filter((member) => world.isInCluster(member)));
    for (const member of world.members) {
      if (member.state === "removed" || member.state === "refusing") continue;
      if (keyspace.members.wasRemoved(member.id)) continue;
      if (!memberships.some((membership) => isMember(membership, member.id))) member.giveUp();
    }
  }

  /** Sends a write and a linearizable read to `member`, and retries each until it gets a response. */
  #probe(member: WorldMember): Probe[] {
    const key = byteStringOfText(`probe/${member.slot}`);
    return [
      this.#startProbe(member, `a write at ${member.name}`, (id) => ({
        type: "put",
        request: putRequest(key, `#${id}#`),
      })),
      this.#startProbe(member, `a linearizable read at ${member.name}`, () => ({
        type: "range",
        request: rangeRequest(key),
      })),
    ];
  }

  #startProbe(member: WorldMember, description: string, request: (id: number) => ClientRequest): Probe {
    const world = this.#world;
    const caller = this.#workload.caller();
    const probe = { description, status: "no response yet", done: false };
    caller.pin(
      new ClientLink({ timeline: world.timeline, random: this.#random, member, minDelayMs: 0.1, maxDelayMs: 1 }),
    );
    const attempt = (): void => {
      caller.call(request(caller.recorder.nextId), (outcome) => {
        probe.status = outcome.type === "succeeded" ? "succeeded" : outcome.message;
        probe.done = outcome.type === "succeeded" || member.state === "removed" || EXPECTED_ERRORS.test(probe.status);
        if (!probe.done) world.later(PROBE_RETRY_MS, attempt);
      });
    };
    attempt();
    return probe;
  }

  /** Describes each watcher that has no watch or has not yet received all its events. */
  #describeLaggingWatchers(): string[] {
    const { changes } = this.#world.observer.reference;
    return this.#workload.watchers.flatMap(({ progress }, at) => {
      if (progress === null) return [`watcher ${at} has no watch`];
      const { watch, revision } = progress;
      const missing = changes.findLast((change) => change.events.some((event) => isWatched(event, watch)));
      if (missing === undefined || missing.revision <= revision) return [];
      return [`watcher ${at} at ${watch.member} has received up to revision ${revision}, but not ${missing.revision}`];
    });
  }

  /**
   * Returns true if every current member that is able to start is serving, is not marked untrusted, has applied all
   * committed entries and matches the reference state. Returns false until the first entry is committed.
   */
  #hasConverged(): boolean {
    const { reference } = this.#world.observer;
    if (reference.index === 0) return false;
    for (const member of this.#world.members) {
      if (!this.#world.isInCluster(member) || member.state === "refusing") continue;
      if (!member.serving || member.replica === null) return false;
      const { applied, untrusted } = member.replica.status().engine;
      if (applied !== reference.index || untrusted || !member.replica.keyspace.hasData) return false;
      if (fingerprintOf(member.replica.keyspace) !== reference.fingerprint(reference.index)) return false;
    }
    return true;
  }
}
