/**
 * Runs a randomized cluster simulation from one seed. Faults are injected while clients write, read and reconfigure,
 * and the safety properties are checked throughout. Then the faults stop, and the cluster must converge within a
 * bounded time.
 */
import type { MemberId } from "../../../environment.ts";
import type { EngineKind } from "../engines.ts";
import type { MembershipChange } from "../membership.ts";
import { SeededRandom } from "../random.ts";
import { Cluster } from "./cluster.ts";
import { LivenessCheck } from "./liveness.ts";
import { ScenarioContext } from "./scenario-context.ts";
import type { SwarmPlan } from "./swarm-plan.ts";
import { runTargetedScenario } from "./targeted.ts";

export { generatePlan } from "./swarm-plan.ts";

/** Summary statistics of a run. */
export interface SwarmResult {
  readonly plan: SwarmPlan;
  /** The highest committed index. */
  readonly committed: number;
  /** The number of completed reads. */
  readonly reads: number;
  /** The highest epoch of any member at the end of the run. */
  readonly epoch: number;
}

/** Runs the plan. Throws if a safety property, an engine assertion or the liveness check fails. */
export function runSwarm(protocol: EngineKind, plan: SwarmPlan): SwarmResult {
  const ids = Array.from({ length: plan.members + plan.joiners }, (_, i) => BigInt(i + 1));
  const random = new SeededRandom(plan.seed);
  const { silenceLimitMs } = plan;
  const cluster: Cluster = new Cluster(protocol, {
    seed: random.uint32(),
    voters: ids.slice(0, plan.members),
    joiners: ids.slice(plan.members),
    engine: {
      leaseReads: plan.leaseReads,
      clockDriftMs: plan.clockDriftMs,
      // With odd seeds, a leader may withhold the commit index, and entries that no quorum needs, for up to 40 ms.
      maxSendDelayMs: plan.seed % 2 === 0 ? 0 : plan.seed % 41,
      flexibleQuorum: protocol.flexibleQuorums === true && plan.phase2 !== null ? { phase2: plan.phase2 } : null,
    },
    perMember: (id) => (plan.priorities ? { priority: Number(id % 3n) } : {}),
    snapshotEvery: plan.snapshotEvery,
    keepEntries: random.below(20),
    checkDurable: !plan.damage,
    reportLinks: plan.reportLinks,
    // The limit is withdrawn a third of the time, as under load, so that long and short lease promises overlap.
    silenceLimitMs:
      silenceLimitMs === null
        ? undefined
        : () => (cluster.time % 1200 < 400 ? Number.POSITIVE_INFINITY : silenceLimitMs),
  });
  // Limit the clock rates so that two clocks diverge by at most `clockDriftMs` during an election timeout of 1000 ms.
  // The divisor 2.2 allows for two clocks that drift in opposite directions, with a 10% margin.
  const context = new ScenarioContext(cluster, random, ids, plan.clockDriftMs / 1000 / 2.2);
  const swarm = new Swarm(plan, context);
  try {
    for (let step = 0; step < plan.steps; step++) swarm.step();
    new LivenessCheck(context, plan.reportLinks).run();
  } catch (error) {
    throw new Error(`seed ${plan.seed}: ${(error as Error).message}\n${cluster.describe()}\n${JSON.stringify(plan)}`, {
      cause: error,
    });
  }
  const epoch = Math.max(...ids.map((id) => cluster.member(id).engine?.status.epoch ?? 0));
  return { plan, committed: cluster.committed, reads: cluster.completedReads.length, epoch };
}

class Swarm {
  readonly #context: ScenarioContext;
  readonly #cluster: Cluster;
  readonly #plan: SwarmPlan;
  readonly #random: SeededRandom;
  readonly #ids: readonly MemberId[];

  constructor(plan: SwarmPlan, context: ScenarioContext) {
    const { cluster, random, ids, clockDrift } = context;
    this.#context = context;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#random = random;
    this.#ids = ids;
    Object.assign(cluster.network, {
      lossRate: plan.lossRate,
      duplicateRate: plan.duplicateRate,
      minDelayMs: 0.2,
      maxDelayMs: plan.maxDelayMs,
    });
    for (const id of ids) {
      const member = cluster.member(id);
      cluster.crash(id);
      member.rate = 1 + random.between(-clockDrift, clockDrift);
      member.offset = random.between(0, 1e6);
      cluster.start(id);
    }
  }

  /**
   * Runs one step: possibly runs a targeted scenario, sends up to three client requests, possibly injects a fault, and
   * then advances the clock.
   */
  step(): void {
    const random = this.#random;
    const { targetedScenarios, targetedRate } = this.#plan;
    if (targetedScenarios.length > 0 && random.bernoulli(targetedRate))
      runTargetedScenario(this.#context.randomElement(targetedScenarios), this.#context);
    const requests = random.below(4);
    for (let i = 0; i < requests; i++) this.#sendRequest();
    if (random.bernoulli(0.5)) this.#injectFault();
    this.#cluster.run(random.bernoulli(0.2) ? random.between(200, 2500) : random.between(0, 60));
    this.#context.clearDamageIfRecovered();
  }

  #sendRequest(): void {
    const context = this.#context;
    const { leader } = this.#cluster;
    const id = this.#random.bernoulli(0.6) && leader !== 0n ? leader : context.randomMember();
    if (!context.isRunning(id)) return;
    if (this.#random.bernoulli(0.4)) this.#cluster.read(id);
    else context.propose(id);
  }

  #injectFault(): void {
    const plan = this.#plan;
    const faults: (() => void)[] = [];
    if (plan.partitions) faults.push(() => this.#partition());
    if (plan.crashes) faults.push(() => this.#crash());
    if (plan.pauses) faults.push(() => this.#pause());
    if (plan.slowDisks) faults.push(() => this.#slowDisk());
    if (plan.reconfigurations) faults.push(() => this.#reconfigure());
    if (plan.transfers) faults.push(() => this.#transfer());
    if (plan.damage) faults.push(() => this.#context.damage(this.#context.randomMember()));
    if (faults.length > 0) (faults[this.#random.below(faults.length)] as () => void)();
  }

  #partition(): void {
    const random = this.#random;
    const cluster = this.#cluster;
    if (random.bernoulli(0.4)) return cluster.heal();
    // 0: isolate one member. 1: cut random links. 2 and 3: cut some of one member's outgoing or incoming links.
    const kind = random.below(4);
    if (kind === 0)
      cluster.isolate(random.bernoulli(0.5) && cluster.leader !== 0n ? cluster.leader : this.#context.randomMember());
    else if (kind === 1) {
      for (const a of this.#ids) {
        if (!random.bernoulli(0.5)) continue;
        for (const b of this.#ids) if (random.bernoulli(0.5)) cluster.cutBetween(a, b);
      }
    } else {
      // Asymmetric partition: cut links in one direction only.
      const a = this.#context.randomMember();
      for (const b of this.#ids)
        if (random.bernoulli(0.6)) cluster.network.cutLinks.add(kind === 2 ? `${a}>${b}` : `${b}>${a}`);
    }
    if (!this.#plan.reportLinks) return;
    for (const key of cluster.network.cutLinks) {
      const [a, b] = key.split(">").map(BigInt) as [MemberId, MemberId];
      if (random.bernoulli(0.5))
        cluster.after(random.fraction() * 10, () => cluster.feed(a, { type: "linkLost", peer: b }));
    }
  }

  #crash(): void {
    const random = this.#random;
    const cluster = this.#cluster;
    const id = random.bernoulli(0.3) && cluster.leader !== 0n ? cluster.leader : this.#context.randomMember();
    if (random.bernoulli(0.1)) for (const each of this.#ids) cluster.crash(each, "keepRandomPrefix");
    else if (cluster.member(id).up) return cluster.crash(id, "keepRandomPrefix");
    for (const each of this.#ids) if (random.bernoulli(0.8)) cluster.start(each);
  }

  #pause(): void {
    const id =
      this.#random.bernoulli(0.5) && this.#cluster.leader !== 0n ? this.#cluster.leader : this.#context.randomMember();
    if (this.#cluster.member(id).paused) this.#cluster.resume(id);
    else this.#cluster.pause(id);
  }

  #slowDisk(): void {
    const random = this.#random;
    const id = this.#context.randomMember();
    const member = this.#cluster.member(id);
    const previousDelayMs = member.diskDelayMs;
    member.diskDelayMs = random.bernoulli(0.4)
      ? 1
      : random.bernoulli(0.5)
        ? random.between(5, 300)
        : Number.POSITIVE_INFINITY;
    if (previousDelayMs === Number.POSITIVE_INFINITY) this.#cluster.finishWrites(id, 1);
  }

  #reconfigure(): void {
    const random = this.#random;
    const cluster = this.#cluster;
    const leader = this.#context.runningLeader();
    if (leader === 0n) return;
    const set: { id: MemberId; role: "voter" | "learner" }[] = [];
    const remove: MemberId[] = [];
    for (const id of this.#ids) {
      const draw = random.below(8);
      if (draw <= 1) set.push({ id, role: draw === 0 ? "voter" : "learner" });
      else if (draw === 2) remove.push(id);
    }
    const change: MembershipChange = { set, remove };
    cluster.reconfigure(leader, change);
  }

  #transfer(): void {
    const leader = this.#context.runningLeader();
    if (leader === 0n) return;
    this.#cluster.transfer(leader, this.#random.bernoulli(0.3) ? 0n : this.#context.randomMember());
  }
}
