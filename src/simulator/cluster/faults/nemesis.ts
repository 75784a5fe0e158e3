/** Injects each fault of a plan at its scheduled time, and reverts it when its duration has elapsed. */
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { WorldMember } from "../world/member.ts";
import type { World } from "../world/world.ts";
import { damageFile, loseFile, misdirectWrite } from "./damage.ts";
import { DamageBudget } from "./damage-budget.ts";
import { describeFault, type Fault } from "./fault.ts";
import { Operator } from "./operator.ts";

/** The maximum delay that the `mangle` fault adds to a message, in election timeouts. */
const MANGLE_DELAY_ELECTIONS = 1.5;
/**
 * The probability that a member is shut down cleanly before its disk is damaged. The member gets `SHUTDOWN_GRACE_MS` to
 * stop.
 */
const CLEAN_SHUTDOWN_PROBABILITY = 0.6;
const SHUTDOWN_GRACE_MS = 400;
/** The maximum interval at which the simulated firewall drops its connection state. */
const MAX_FORGET_INTERVAL_MS = 20;
/** The maximum number of voters and learners that a run may add. */
const MAX_ADDED_MEMBERS = 3;

export class Nemesis {
  readonly damageBudget: DamageBudget;
  readonly operator: Operator;
  readonly #world: World;
  readonly #random: SeededRandom;
  /** The number of faults injected so far, by kind. */
  readonly injected: Map<string, number> = new Map();
  /** The undo functions of the active faults, in start order. */
  readonly #active = new Set<() => void>();
  #added = 0;
  #stopped = false;

  constructor(world: World) {
    this.#world = world;
    this.#random = new SeededRandom(world.plan.seed ^ 0x6e656d65);
    this.damageBudget = new DamageBudget(world);
    this.operator = new Operator(world);
  }

  /** Schedules all faults of the plan. */
  start(): void {
    for (const fault of this.#world.plan.faults) {
      this.#world.timeline.at(fault.at, () => {
        if (!this.#stopped && this.#world.violation === null) this.#begin(fault);
      });
    }
  }

  /** Stops injecting new faults, and stops the operator's membership changes. Active faults continue. */
  end(): void {
    this.#stopped = true;
    this.operator.stop();
  }

  /** Reverts all active faults. */
  heal(): void {
    for (const undo of this.#active) undo();
  }

  #begin(fault: Fault): void {
    const member = this.#resolve(fault);
    if (member === null || member.state === "removed") return;
    const other = this.#world.members[fault.other] ?? member;
    this.#world.trace.note("nemesis", `${describeFault(fault)}: ${member.name}`);
    if (this.#inject(fault, member, other)) this.injected.set(fault.kind, (this.injected.get(fault.kind) ?? 0) + 1);
  }

  #resolve({ target }: Fault): WorldMember | null {
    const { members, leader } = this.#world;
    if (typeof target === "number") return members[target] ?? null;
    if (target === "leader") return leader;
    const followers = members.filter((member) => member !== leader && member.state !== "removed");
    return followers[this.#random.below(Math.max(1, followers.length))] ?? null;
  }

  /** Injects a fault. Returns false if it is impossible or not allowed in the current state. */
  #inject(fault: Fault, member: WorldMember, other: WorldMember): boolean {
    const { forMs, amount } = fault;
    const { members, network } = this.#world;
    const { machine } = member;
    switch (fault.kind) {
      case "partition":
      case "oneWayPartition":
        return this.#undoAfter(forMs, this.#partition(amount, fault.kind === "oneWayPartition"));
      case "isolate":
        return this.#undoAfter(forMs, this.#isolate(member));
      case "cutLink":
        return other !== member && this.#undoAfter(forMs, this.#block([[member, other]]));
      case "flapping":
        return this.#flap(member, amount, forMs);
      case "slowLink":
      case "cloggedLink":
        return other !== member && this.#undoAfter(forMs, this.#degradeLink(fault.kind, member, other, amount));
      case "resetLinks":
        for (const peer of members) if (peer !== member) network.reset(machine.host, peer.machine.host);
        return true;
      case "forgottenLinks":
        return this.#forget(member, forMs);
      case "mangle":
        return this.#undoAfter(forMs, this.#mangle(amount));
      case "clientCut":
        return this.#undoAfter(forMs, this.#cutFromClients(member));
      case "kill":
      case "crash":
        return this.#takeDown([member], fault.kind === "crash", forMs);
      case "crashAll":
        return this.#takeDown(members, true, forMs);
      case "crashLoop":
        return this.#crashLoop(member, forMs);
      case "stop":
        return this.#stop(member, forMs);
      case "pause":
        return this.#pause(member, forMs);
      case "migrate":
        return this.#pause(member, forMs) && this.#undoAfter(forMs + amount, this.#isolateMigrating(member, other));
      case "slowDisk":
        machine.disk.latency = { readMs: [0, amount], writeMs: [0, amount], syncMs: [amount / 2, amount] };
        return this.#undoAfter(forMs, () => this.#world.resetDiskLatency(member));
      case "hangingDisk":
        return this.#hang(member, forMs);
      case "fullDisk":
        machine.disk.capacity = machine.disk.used + amount;
        return this.#undoAfter(forMs, () => {
          machine.disk.capacity = Number.POSITIVE_INFINITY;
        });
      case "failingSync":
        return this.#failSync(member);
      case "bitRot":
      case "lostFile":
        return this.#damage(fault, member);
      case "misdirectedWrite":
        return this.#misdirect(member, amount);
      case "clockRate":
        machine.rate = amount;
        return this.#undoAfter(forMs, () => {
          machine.rate = 1;
        });
      case "wallClock":
        machine.wallShiftMs = amount;
        return true;
      case "transfer":
        this.operator.transfer(member);
        return true;
      default:
        return this.#changeMembership(fault, member);
    }
  }

  /**
   * Starts a membership change through the operator. Returns false if another is in progress or the change is not
   * allowed.
   */
  #changeMembership(fault: Fault, member: WorldMember): boolean {
    const { operator, damageBudget } = this;
    if (operator.busy) return false;
    const done = (): void => {
      operator.busy = false;
    };
    switch (fault.kind) {
      case "addLearner":
      case "addVoter":
        if (this.#added++ >= MAX_ADDED_MEMBERS) return false;
        operator.busy = true;
        if (fault.kind === "addVoter") operator.addVoter(done);
        else operator.addLearner(done);
        return true;
      case "remove":
        if (!damageBudget.canRemove(member) || member.id === 0n) return false;
        operator.busy = true;
        damageBudget.markLeaving(member);
        operator.remove(member, done);
        return true;
      case "replace":
        if (!damageBudget.canDamage(member) || member.id === 0n || this.#added++ >= MAX_ADDED_MEMBERS) return false;
        operator.busy = true;
        this.#replace(member, done);
        return true;
      default:
        return false;
    }
  }

  #replace(member: WorldMember, done: () => void): void {
    this.damageBudget.damage(member, false);
    member.supervised = false;
    member.die(true);
    this.#world.trace.note("nemesis", `${member.name} has lost its disk`);
    this.damageBudget.markLeaving(member);
    this.operator.remove(member, (removed) => {
      // The machine stays down whether or not the removal succeeded.
      if (removed) member.state = "removed";
      if (removed) this.operator.addLearner(done);
      else done();
    });
  }

  /** Runs `undo` after `forMs`, or earlier if `heal` is called. Always returns true. */
  #undoAfter(forMs: number, undo: () => void): boolean {
    const once = (): void => {
      if (!this.#active.delete(once)) return;
      undo();
    };
    this.#active.add(once);
    this.#world.later(forMs, once);
    return true;
  }

  // ── Network ────────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Blocks traffic in each given direction, and returns a function that unblocks it. */
  #block(directions: readonly (readonly [WorldMember, WorldMember])[]): () => void {
    const { network } = this.#world;
    for (const [from, to] of directions) network.block(from.machine.host, to.machine.host);
    return () => {
      for (const [from, to] of directions) network.unblock(from.machine.host, to.machine.host);
    };
  }

  #cutFromClients(member: WorldMember): () => void {
    const { network, clientHosts } = this.#world;
    const { host } = member.machine;
    member.cutFromClients = true;
    for (const clientHost of clientHosts) {
      network.block(host, clientHost);
      network.block(clientHost, host);
    }
    return () => {
      member.cutFromClients = false;
      for (const clientHost of clientHosts) {
        network.unblock(host, clientHost);
        network.unblock(clientHost, host);
      }
    };
  }

  #isolate(member: WorldMember): () => void {
    const others = this.#world.members.filter((other) => other !== member);
    return this.#block(others.flatMap((other) => [[member, other] as const, [other, member] as const]));
  }

  /**
   * Isolates a member. In a cluster of five or more, the member stays connected to `peer`, which may keep following it
   * after the others have elected a new leader.
   */
  #isolateMigrating(member: WorldMember, peer: WorldMember): () => void {
    if (this.#world.plan.cluster.members < 5) return this.#isolate(member);
    return this.#partition((1 << member.slot) | (1 << peer.slot), false);
  }

  #partition(sides: number, oneWay: boolean): () => void {
    const { members } = this.#world;
    const onFirst = ({ slot }: WorldMember): boolean => (sides & (1 << slot)) !== 0;
    const directions: (readonly [WorldMember, WorldMember])[] = [];
    for (const from of members) {
      for (const to of members) {
        if (onFirst(from) === onFirst(to)) continue;
        if (!oneWay || onFirst(from)) directions.push([from, to]);
      }
    }
    return this.#block(directions);
  }

  #flap(member: WorldMember, everyMs: number, forMs: number): boolean {
    let undo: (() => void) | null = null;
    let stopped = false;
    const flip = (): void => {
      if (stopped) return;
      if (undo === null) {
        undo = this.#isolate(member);
      } else {
        undo();
        undo = null;
      }
      this.#world.later(everyMs, flip);
    };
    flip();
    return this.#undoAfter(forMs, () => {
      stopped = true;
      undo?.();
    });
  }

  /**
   * Simulates a firewall restart. It may reset the existing connections, and for `forMs` it keeps dropping its
   * connection state.
   */
  #forget(member: WorldMember, forMs: number): boolean {
    const { network, members } = this.#world;
    const { host } = member.machine;
    const hosts = members.filter((peer) => peer !== member).map(({ machine }) => machine.host);
    let stopped = false;
    const forget = (): void => {
      if (stopped) return;
      for (const other of hosts) network.blackhole(host, other);
      this.#world.later(this.#random.between(0.5, MAX_FORGET_INTERVAL_MS), forget);
    };
    if (this.#random.bernoulli(0.5)) for (const other of hosts) network.reset(host, other);
    forget();
    return this.#undoAfter(forMs, () => {
      stopped = true;
    });
  }

  #degradeLink(kind: "slowLink" | "cloggedLink", member: WorldMember, other: WorldMember, amount: number): () => void {
    const { network } = this.#world;
    const links = [
      network.link(member.machine.host, other.machine.host),
      network.link(other.machine.host, member.machine.host),
    ];
    const { minDelayMs, maxDelayMs } = this.#world.plan.cluster;
    for (const link of links) {
      if (kind === "slowLink") Object.assign(link, { minDelayMs: amount / 4, maxDelayMs: amount });
      else link.bytesPerMs = amount;
    }
    return () => {
      for (const link of links) {
        Object.assign(link, { minDelayMs, maxDelayMs, bytesPerMs: Number.POSITIVE_INFINITY });
      }
    };
  }

  #mangle(maxProbability: number): () => void {
    const world = this.#world;
    const random = this.#random;
    const randomRate = (): number => (random.bernoulli(0.7) ? random.between(0, maxProbability) : 0);
    world.messageFaults = {
      loss: randomRate(),
      duplication: randomRate(),
      delay: randomRate(),
      maxDelayMs: random.bernoulli(0.5) ? 30 : MANGLE_DELAY_ELECTIONS * world.plan.cluster.electionMs,
    };
    return () => {
      world.messageFaults = { loss: 0, duplication: 0, delay: 0, maxDelayMs: 0 };
    };
  }

  // ── Processes ──────────────────────────────────────────────────────────────────────────────────────────────────────

  #takeDown(members: readonly WorldMember[], powerLoss: boolean, forMs: number): boolean {
    const targets = members.filter(({ state }) => state !== "removed" && state !== "refusing");
    for (const member of targets) {
      member.supervised = false;
      member.die(powerLoss);
    }
    return this.#undoAfter(forMs, () => {
      for (const member of targets) this.#bringUp(member);
    });
  }

  #bringUp(member: WorldMember): void {
    member.supervised = true;
    if (member.state === "down") member.start();
  }

  #crashLoop(member: WorldMember, forMs: number): boolean {
    const world = this.#world;
    let stopped = false;
    const crash = (): void => {
      if (stopped || member.state === "removed" || member.state === "refusing") return;
      member.die(this.#random.bernoulli(0.7));
      world.later(this.#random.between(1, 150), () => {
        if (!stopped) member.start();
      });
      world.later(this.#random.between(150, 400), crash);
    };
    member.supervised = false;
    crash();
    return this.#undoAfter(forMs, () => {
      stopped = true;
      this.#bringUp(member);
    });
  }

  #stop(member: WorldMember, forMs: number): boolean {
    if (!member.serving) return false;
    member.supervised = false;
    member.terminate();
    return this.#undoAfter(forMs, () => {
      if (member.state === "stopping") member.die(false);
      this.#bringUp(member);
    });
  }

  #pause(member: WorldMember, forMs: number): boolean {
    if (!member.up) return false;
    member.pause();
    return this.#undoAfter(forMs, () => member.resume());
  }

  // ── Disks ──────────────────────────────────────────────────────────────────────────────────────────────────────────

  #hang(member: WorldMember, forMs: number): boolean {
    const { disk } = member.machine;
    disk.hangs = (operation) => operation === "write" || operation === "sync";
    return this.#undoAfter(forMs, () => {
      disk.hangs = () => false;
      disk.unhang();
    });
  }

  #failSync(member: WorldMember): boolean {
    const { disk } = member.machine;
    let failed = false;
    disk.fails = (operation) => {
      if (operation !== "sync" || failed) return false;
      failed = true;
      return true;
    };
    return true;
  }

  /** Makes an earlier write appear at the wrong offset. The member detects this only at its next start. */
  #misdirect(member: WorldMember, bytes: number): boolean {
    if (!this.damageBudget.canDamage(member) || !member.up) return false;
    const description = misdirectWrite(member.machine.disk, this.#random, bytes);
    if (description === null) return false;
    this.#world.trace.note("nemesis", `${member.name}: ${description}`);
    this.damageBudget.damage(member, true);
    return true;
  }

  /** Stops or kills the member, damages its disk while it is down, and restarts it. */
  #damage(fault: Fault, member: WorldMember): boolean {
    if (!this.damageBudget.canDamage(member) || member.state === "refusing" || member.id === 0n) return false;
    member.supervised = false;
    if (member.serving && this.#random.bernoulli(CLEAN_SHUTDOWN_PROBABILITY)) {
      member.terminate();
      this.#world.later(SHUTDOWN_GRACE_MS, () => {
        if (member.state === "removed" || member.state === "refusing") return;
        if (this.#stopped || !this.damageBudget.canDamage(member)) return this.#bringUp(member);
        this.#corruptDisk(fault, member, member.shutDownCleanly);
      });
    } else {
      this.#corruptDisk(fault, member, false);
    }
    return this.#undoAfter(SHUTDOWN_GRACE_MS + fault.forMs, () => {
      if (member.state === "stopping") member.die(false);
      this.#bringUp(member);
    });
  }

  /**
   * Kills the member if it is still running, then flips bits in one of its files or deletes one.
   * @param cleanShutdown whether the process shut down cleanly, which allows damage to the last batch of the log
   */
  #corruptDisk({ kind, amount }: Fault, member: WorldMember, cleanShutdown: boolean): void {
    member.die(false);
    const { disk } = member.machine;
    const description =
      kind === "bitRot" ? damageFile(disk, this.#random, amount, cleanShutdown) : loseFile(disk, this.#random);
    if (description === null) return;
    this.#world.trace.note(
      "nemesis",
      `${member.name}: ${description}${cleanShutdown ? ", after a clean shutdown" : ""}`,
    );
    this.damageBudget.damage(member, true);
  }
}
