/** The sites, processes and connections of one run. */
import type { Kv } from "../../../../src/client/kv/kv.ts";
import type { replica } from "../../../../src/integrations/merging/index.ts";
import { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { createTestClock } from "../../../../src/simulator/virtual/testing/test-clock.ts";
import type { Timeline } from "../../../../src/simulator/virtual/timeline.ts";
import type { Connection } from "./connection.ts";
import { Journal } from "./journal.ts";
import { Oracle } from "./oracle.ts";
import { drawPlan, type Plan, pick } from "./plan.ts";
import { Process, type Role } from "./process.ts";
import { Site } from "./site.ts";

/** `src/integrations/merging`, or a variant of it. */
export interface Build {
  readonly replica: typeof replica;
  /** If present, a copy of a site also resumes its processes from a memory snapshot. */
  readonly cloneMemory?: (from: Kv, to: Kv) => void;
}

export interface RunOptions {
  /** Replaces parts of the seed's plan. */
  readonly plan?: Partial<Plan> | undefined;
  /** Receives each line of the trace. */
  readonly print?: ((line: string) => void) | undefined;
}

/** Each pair is the index of a site and of the one that it dials. The hub is 0. */
const TOPOLOGIES = {
  star: ["10", "20", "30"],
  chain: ["10", "21", "32"],
  mesh: ["10", "20", "30", "12", "23", "03"],
  unlinked: [] as string[],
};

export class World {
  readonly build: Build;
  readonly random: SeededRandom;
  readonly plan: Plan;
  readonly timeline: Timeline;
  readonly journal: Journal;
  readonly oracle: Oracle;
  /** The first is the hub. */
  readonly sites: Site[];
  readonly roles: Role[] = [];
  readonly processes: Set<Process> = new Set();
  readonly connections: Set<Connection> = new Set();
  /** Once set, no new fault begins. */
  isHealed = false;
  /** The time by which all faults so far have ended. */
  faultsEndAt = 0;
  readonly #calls = new Set<{ readonly process: Process; readonly name: string }>();
  #started = 0;

  constructor(build: Build, seed: number, { plan, print }: RunOptions) {
    const { timeline, clock } = createTestClock();
    this.build = build;
    this.random = new SeededRandom(seed);
    this.plan = { ...drawPlan(this.random), ...plan };
    this.timeline = timeline;
    this.journal = new Journal(timeline, print);
    this.oracle = new Oracle(this.journal);
    this.sites = ["hub", "shop1", "shop2", "shop3"].map((name) => new Site(name, name, clock, this.oracle));
    this.journal.trace(() => JSON.stringify(this.plan));
    this.journal.reach(this.plan.topology);
    for (const [index, site] of this.sites.entries()) {
      const peers = this.sites.filter((_, other) => TOPOLOGIES[this.plan.topology].includes(`${index}${other}`));
      this.roles.push(...this.#drawRoles(site, peers));
    }
    for (const role of this.roles) this.start(role);
  }

  /** The calls of living processes that have not ended. */
  get pendingCalls(): string[] {
    return [...this.#calls].flatMap(({ process, name }) =>
      process.virtual.alive ? [`${name} of ${process.name}`] : [],
    );
  }

  pick<T>(choices: readonly T[]): T {
    return pick(this.random, choices);
  }

  start(role: Role): Process {
    const process = new Process(this, role, `${role.site.name}.${++this.#started}`);
    this.processes.add(process);
    return process;
  }

  /** Runs `work` in a process, once that is not paused. */
  call(process: Process, name: string, work: () => Promise<unknown>): void {
    const call = { process, name };
    this.#calls.add(call);
    process.virtual.enter(() => {
      work()
        .catch((error: unknown) => this.journal.violate("errors are documented", `${name} threw ${String(error)}`))
        .finally(() => this.#calls.delete(call));
    });
  }

  /** Schedules the end of a fault. */
  endFault(afterMs: number, end: () => void = () => undefined): void {
    this.faultsEndAt = Math.max(this.faultsEndAt, this.timeline.now + afterMs);
    this.timeline.at(this.timeline.now + afterMs, end);
  }

  /** Returns whether `until` became true within `ms`. */
  run(ms: number, until: () => boolean = () => false): Promise<boolean> {
    return this.timeline.run(ms, () => {
      for (const process of this.processes) process.checkLastSyncedAt();
      return until();
    });
  }

  #drawRoles(site: Site, peers: readonly Site[]): Role[] {
    const { random } = this;
    const count = 1 + random.below(this.plan.maxProcessesPerSite);
    const roles = Array.from({ length: count }, (_, index) => ({
      site,
      writes: index === 0 || random.bernoulli(0.7),
      peers: [] as Site[],
    }));
    for (const peer of peers) {
      this.pick(roles).peers.push(peer);
      if (!random.bernoulli(0.25)) continue;
      this.pick(roles).peers.push(peer);
      this.journal.reach("two links between two sites");
    }
    return roles;
  }
}
