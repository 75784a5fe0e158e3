/**
 * Coming to rest. First the faults end inside a random healthy quorum while everything else stays broken: whoever asks
 * one of its members must get an answer within a bounded time. Half of it is under load: limits may be drawn so small that
 * a member takes longer for a snapshot than the others for the entries up to the next. Then everything heals, and all
 * members must come to the same state.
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

/** Virtual time within which a healthy quorum must answer, and all members must agree. */
const BOUND_MS = 30_000;
const PROBE_RETRY_MS = 100;
/** A learner serves no such calls, and a cluster without room refuses writes: both have answered. */
const EXPECTED_ERRORS = /learner|database space exceeded/;

/** A question that must be answered. */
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
   * Runs both phases; what does not come to pass is a violation.
   * @param healed what else must come to rest when everything is healthy, before the members can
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

  /** Voters that suffice under every membership that anybody may go by; null: too many are gone for good. */
  #chooseQuorum(): WorldMember[] | null {
    const world = this.#world;
    const candidates = world.members.filter(
      (member) =>
        world.isInCluster(member) && member.state !== "refusing" && !this.#nemesis.damageBudget.isDamaged(member),
    );
    // Nothing tells yet who suffices.
    if (world.observer.truth.index === 0) return candidates.length === world.plan.cluster.members ? candidates : null;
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

  /** The committed one, and those that members go by, which may not be committed. */
  #memberships(members: readonly WorldMember[]): Membership[] {
    const { properties, truth: reference } = this.#world.observer;
    const known = [reference.membership];
    for (const { id } of members) {
      const observed = properties.members.get(id);
      if (observed !== undefined) known.push(...knownMemberships(observed.engine));
    }
    return known;
  }

  /** Ends what is wrong with these, and between them. */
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
   * Who was started for an addition that is in nobody's log any more waits for ever; who watches there moves on. Not so a
   * member that was removed: it must be told, and end.
   */
  #stopUnjoinedMembers(): void {
    const world = this.#world;
    const { keyspace } = world.observer.truth;
    const memberships = this.#memberships(world.members.filter((member) => world.isInCluster(member)));
    for (const member of world.members) {
      if (member.state === "removed" || member.state === "refusing") continue;
      if (keyspace.members.wasRemoved(member.id)) continue;
      if (!memberships.some((membership) => isMember(membership, member.id))) member.giveUp();
    }
  }

  /** A write and a linearizable read at a member, asked again until they are answered. */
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
        probe.status = outcome.type === "answered" ? "answered" : outcome.message;
        probe.done = outcome.type === "answered" || member.state === "removed" || EXPECTED_ERRORS.test(probe.status);
        if (!probe.done) world.later(PROBE_RETRY_MS, attempt);
      });
    };
    attempt();
    return probe;
  }

  /** Which watchers still wait, in words. */
  #describeLaggingWatchers(): string[] {
    const { changes } = this.#world.observer.truth;
    return this.#workload.watchers.flatMap(({ progress }, at) => {
      if (progress === null) return [`watcher ${at} has no watch`];
      const { watch, revision } = progress;
      const missing = changes.findLast((change) => change.events.some((event) => isWatched(event, watch)));
      if (missing === undefined || missing.revision <= revision) return [];
      return [`watcher ${at} at ${watch.member} has received up to revision ${revision}, but not ${missing.revision}`];
    });
  }

  /** All that take part have applied everything, and have the same state. */
  #hasConverged(): boolean {
    const { truth: reference } = this.#world.observer;
    if (reference.index === 0) return false;
    for (const member of this.#world.members) {
      if (!this.#world.isInCluster(member) || member.state === "refusing") continue;
      if (!member.serving || member.replica === null) return false;
      const { applied, untrusted } = member.replica.status().engine;
      if (applied !== reference.index || untrusted) return false;
      if (fingerprintOf(member.replica.keyspace) !== reference.fingerprint(reference.index)) return false;
    }
    return true;
  }
}
