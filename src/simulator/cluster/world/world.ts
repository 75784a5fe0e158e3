/**
 * The simulated environment of a run: complete production members on simulated machines, connected by a simulated
 * network, in virtual time. It uses no real clock or IO, so the same plan always produces the same sequence of events.
 */

import type { Logger, MemberId } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import type { EngineOptions } from "../../../server/consensus/engine.ts";
import { type EngineKind, engines } from "../../../server/consensus/engines.ts";
import { withObserver } from "../../../server/consensus/observed-engine.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { InitialMember } from "../../../server/member/bootstrap.ts";
import type { MemberOptions } from "../../../server/member/member-options.ts";
import { VirtualMachine } from "../../virtual/machine.ts";
import { VirtualNetwork } from "../../virtual/network.ts";
import { Timeline } from "../../virtual/timeline.ts";
import type { Violation } from "../history.ts";
import type { Plan } from "../plan/plan.ts";
import { Trace } from "../trace.ts";
import { ClientLink } from "./client-link.ts";
import { type WorldMember as Member, WorldMember } from "./member.ts";
import { MemberEndpoint } from "./member-endpoint.ts";
import { type MessageFaultRates, NO_MESSAGE_FAULTS, withMessageFaults } from "./message-faults.ts";
import { WorldObserver } from "./observer.ts";

const PEER_PORT = 2380;
const CLIENT_PORT = 2379;
const DATA = "data";
/** The TCP connection timeout and retransmission interval, in election timeouts. */
const TCP_TIMEOUT_ELECTIONS = 15;
const RETRANSMIT_ELECTIONS = 0.4;

export interface WorldOptions {
  readonly plan: Plan;
  /** Lets promises settle between two events. */
  readonly settle: () => Promise<void>;
  /** The number of trace lines to keep. With 0, only the trace's hash is kept. */
  readonly keepLines: number;
}

export class World {
  readonly plan: Plan;
  readonly timeline: Timeline;
  readonly network: VirtualNetwork;
  readonly trace: Trace;
  readonly observer: WorldObserver;
  /** Indexed by slot. Removed members stay in the list. */
  readonly members: Member[] = [];
  /** The current rates of message faults, set by the nemesis. */
  messageFaults: MessageFaultRates = NO_MESSAGE_FAULTS;
  /** The hosts of the client processes. */
  clientHosts: readonly string[] = [];
  /** The first property violation, which ends the run. */
  violation: Violation | null = null;
  readonly #kind: EngineKind;
  readonly #linkRandom: SeededRandom;
  readonly #random: SeededRandom;

  constructor({ plan, settle, keepLines }: WorldOptions) {
    this.plan = plan;
    this.#random = new SeededRandom(plan.seed ^ 0x77726c64);
    this.#linkRandom = this.#stream();
    this.timeline = new Timeline(settle);
    this.trace = new Trace(() => this.timeline.now, keepLines);
    const { chunking, minDelayMs, maxDelayMs, electionMs } = plan.cluster;
    this.network = new VirtualNetwork({
      timeline: this.timeline,
      random: this.#stream(),
      chunking,
      minDelayMs,
      maxDelayMs,
    });
    this.network.tcpTimeoutMs = TCP_TIMEOUT_ELECTIONS * electionMs;
    this.network.retransmitMs = RETRANSMIT_ELECTIONS * electionMs;
    this.network.lookupMs = plan.thinLinks?.lookupMs ?? 0;
    const kind = engines.get(plan.cluster.engine);
    assert(kind !== undefined, `there is no engine "${plan.cluster.engine}"`);
    this.observer = new WorldObserver(this, kind);
    this.#kind = withMessageFaults(withObserver(kind, this.observer), {
      rates: () => this.messageFaults,
      random: this.#stream(),
      later: (id, delayMs, run) => this.#laterIn(id, delayMs, run),
    });
    const initialMembers = Array.from({ length: plan.cluster.members }, (_, slot) => initialMember(slot));
    for (const slot of initialMembers.keys()) this.#add(slot, initialMembers, "new");
    for (const member of this.members) member.start();
  }

  /** Returns a new, independent PRNG stream. */
  #stream(): SeededRandom {
    return new SeededRandom(this.#random.uint32());
  }

  /** Creates the machine for a member that joins the cluster, without starting it. */
  join(): Member {
    const active = this.members.filter(({ state }) => state !== "removed" && state !== "refusing");
    const slot = this.members.length;
    return this.#add(slot, [...active.map(({ slot: other }) => initialMember(other)), initialMember(slot)], "existing");
  }

  /** The peer URL of the member in a slot. */
  peerUrl(slot: number): string {
    return `http://m${slot}:${PEER_PORT}`;
  }

  #add(slot: number, initialCluster: readonly InitialMember[], state: "new" | "existing"): Member {
    const { cluster } = this.plan;
    const name = `m${slot}`;
    const random = this.#stream();
    const machine = new VirtualMachine({ name, host: name, timeline: this.timeline, random, network: this.network });
    const clientUrls = [`http://${name}:${CLIENT_PORT}`];
    const options: MemberOptions = {
      name,
      dataDir: DATA,
      listenClientUrls: clientUrls,
      advertiseClientUrls: clientUrls,
      listenPeerUrls: [this.peerUrl(slot)],
      initialAdvertisePeerUrls: [this.peerUrl(slot)],
      initialCluster,
      initialClusterState: state,
      initialClusterToken: "simulated",
      engine: cluster.engine,
      // A joining member learns the quorum size from the cluster.
      ...(cluster.phase2Quorum === null || state === "existing" ? {} : { phase2Quorum: cluster.phase2Quorum }),
      heartbeatMs: cluster.heartbeatMs,
      electionMs: cluster.electionMs,
      snapshotCount: cluster.snapshotCount,
      snapshotCatchupEntries: cluster.snapshotCatchupEntries,
      quotaBackendBytes: cluster.quotaBytes,
      historyBudgetBytes: cluster.historyBudgetBytes,
      leaseReads: cluster.leaseReads,
      priority: cluster.priorities ? slot % 3 : 0,
      watchProgressIntervalMs: cluster.watchProgressIntervalMs,
    };
    const member = new WorldMember({
      slot,
      name,
      machine,
      endpoint: new MemberEndpoint(cluster.watchPaceMsPerWatcher, this.observer.coverage),
      member: options,
      kind: this.#kind,
      tuning: cluster.tuning,
      later: (delayMs, run) => this.later(delayMs, run),
      events: {
        onLifecycleEvent: ({ name: memberName }, description) => this.trace.note(memberName, description),
        violated: (_member, property, message) => this.violated(property, message),
        exitedAsRemoved: ({ id, name: memberName }) => {
          if (this.observer.reference.keyspace.members.wasRemoved(id)) return;
          this.violated(
            "only removed members exit as removed",
            `${memberName} exited as removed, but its removal was never committed`,
          );
        },
        serving: (started) => this.observer.starts.serving(started),
        stoppedCleanly: ({ id }) => this.observer.starts.stoppedCleanly(id),
        logger: (source) => this.#logger(source),
      },
    });
    this.members.push(member);
    this.#setUpDisk(member);
    return member;
  }

  #setUpDisk(member: Member): void {
    const { directIo } = this.plan.cluster;
    const { coverage } = this.observer;
    const { disk } = member.machine;
    disk.directIo = directIo && { ...directIo, onEvent: (event) => coverage.hit(event) };
    disk.onOperation = (_number, operation, path) => coverage.diskOperation(operation, path);
    this.resetDiskLatency(member);
  }

  /** Restores the disk's normal latency, as given by the plan. */
  resetDiskLatency({ machine: { disk } }: Pick<Member, "machine">): void {
    const { writeMs, syncMs } = this.plan.cluster;
    disk.latency = { readMs: [0, writeMs], writeMs: [0, writeMs], syncMs: [syncMs / 10, syncMs] };
  }

  later(delayMs: number, run: () => void): void {
    this.timeline.at(this.timeline.now + delayMs, run);
  }

  /**
   * Returns a client link to a random member, which may be down. Members that were removed or refuse to start are
   * excluded.
   */
  linkToRandomMember(random: SeededRandom): ClientLink {
    const candidates = this.members.filter(({ state }) => state !== "removed" && state !== "refusing");
    const member = candidates[random.below(candidates.length)];
    assert(member !== undefined, "every member was removed");
    return this.linkToMember(member);
  }

  linkToMember(member: Member): ClientLink {
    const { minDelayMs, maxDelayMs } = this.plan.cluster;
    return new ClientLink({ timeline: this.timeline, random: this.#linkRandom, member, minDelayMs, maxDelayMs });
  }

  /** The quorum configuration that the members use. */
  get quorums(): Pick<EngineOptions, "flexibleQuorum"> {
    const { phase2Quorum } = this.plan.cluster;
    return { flexibleQuorum: phase2Quorum === null ? null : { phase2: phase2Quorum } };
  }

  /**
   * Returns true if the member is in the committed membership, even if it does not know that yet. Before the first
   * commit, the initial members count.
   */
  isInCluster(member: Member): boolean {
    if (member.state === "removed") return false;
    const { index, keyspace } = this.observer.reference;
    return index === 0 ? member.slot < this.plan.cluster.members : keyspace.members.get(member.id) !== null;
  }

  /** Returns the member with this ID, or null. */
  byId(id: MemberId): Member | null {
    return this.members.find((member) => member.id === id) ?? null;
  }

  /** The running member that claims leadership in the highest epoch, or null if there is none. */
  get leader(): Member | null {
    let leader: Member | null = null;
    let highest = 0;
    for (const member of this.members) {
      const status = member.up ? member.replica?.status().engine : undefined;
      if (status?.role !== "leader" || status.epoch <= highest) continue;
      highest = status.epoch;
      leader = member;
    }
    return leader;
  }

  violated(property: string, message: string): void {
    this.violation ??= { property, message };
    this.trace.note("world", `VIOLATION of ${property}`);
  }

  #laterIn(id: MemberId, delayMs: number, run: (now: number) => void): void {
    const member = this.byId(id);
    const incarnation = member?.incarnations;
    this.later(delayMs, () => {
      if (member === null || member.incarnations !== incarnation || !member.serving) return;
      member.enter(() => run(member.now()));
    });
  }

  #logger(member: Member): Logger {
    const log = (_fields: Readonly<Record<string, unknown>>, message: string): void => {
      this.observer.logged(member, message);
      this.trace.note(member.name, message);
    };
    return { debug: () => {}, info: log, warn: log, error: log };
  }
}

function initialMember(slot: number): InitialMember {
  return { name: `m${slot}`, peerUrls: [`http://m${slot}:${PEER_PORT}`] };
}
