/** Carries out the faults of programs, each when its time has come, and ends those that last. */
import type { VirtualProcess } from "../../virtual/process.ts";
import { Program } from "../client-processes/client-process.ts";
import { describeProgramFault, FIRST_VAULT_BIT, isVaultFault, type ProgramFault } from "../plan/recipe-plan.ts";
import type { Vault } from "../transactions/sim-database.ts";
import { storesDecision } from "../transactions/undecided.ts";
import type { World } from "../world/world.ts";
import type { RecipeWorkload } from "./workload.ts";

/** A clock that stands still, as near as one can. */
const STOPPED_RATE = 1e-9;
/** A partition that waits for record writes begins after this time even without them. */
const LONGEST_TRIGGER_MS = 500;

export class ProgramNemesis {
  /** How many faults of each kind began. */
  readonly begun: Map<string, number> = new Map();
  readonly #world: World;
  readonly #workload: RecipeWorkload;
  readonly #lasting = new Set<() => void>();
  #over = false;

  constructor(world: World, workload: RecipeWorkload) {
    this.#world = world;
    this.#workload = workload;
  }

  start(): void {
    for (const fault of this.#workload.plan.faults) {
      this.#world.timeline.at(fault.at, () => {
        if (!this.#over && this.#world.violation === null) this.#begin(fault);
      });
    }
  }

  /** No fault begins any more, and those that last end. */
  heal(): void {
    this.#over = true;
    for (const undo of this.#lasting) undo();
  }

  #begin(fault: ProgramFault): void {
    const struck = (isVaultFault(fault.kind) ? this.#workload.vaults : this.#workload.programs)[fault.target];
    const process = struck?.machine.process ?? null;
    // Write errors and partitions begin whether or not the program is running.
    const needsProcess = !["appliedWithError", "quotaExceeded", "splitAtRecord"].includes(fault.kind);
    if (struck === undefined || (needsProcess && (process === null || process.paused))) return;
    this.#world.trace.note("nemesis", describeProgramFault(fault));
    const name = `program: ${fault.kind}`;
    this.begun.set(name, (this.begun.get(name) ?? 0) + 1);
    const undo =
      struck instanceof Program ? this.#strike(fault, struck) : process && strikeVault(fault, struck, process);
    if (undo !== null) this.#lasts(fault.forMs, undo);
  }

  #lasts(forMs: number, undo: () => void): void {
    const once = (): void => {
      if (this.#lasting.delete(once)) undo();
    };
    this.#lasting.add(once);
    this.#world.later(forMs, once);
  }

  /** Returns what ends it; null: it was over at once. */
  #strike(fault: ProgramFault, program: Program): (() => void) | null {
    const { network } = this.#world;
    const { machine } = program;
    const hosts = this.#hostsOf(fault);
    switch (fault.kind) {
      case "crash":
      case "kill":
        this.#workload.end(program, fault.kind === "crash");
        return () => this.#workload.begin(program);
      case "pause":
        return this.#pause(program, false);
      case "freeze":
        return this.#pause(program, true);
      case "cutOff":
        return this.#cutOff(machine.host, hosts);
      case "cutAtDecision":
        program.writeErrors.drops = (request, part) => {
          if (this.#over || part !== (fault.amount === 0 ? "request" : "response") || !storesDecision(request))
            return false;
          program.writeErrors.drops = null;
          this.#begin({ ...fault, kind: "cutOff", at: this.#world.timeline.now });
          return true;
        };
        return null;
      case "splitAtRecord":
        this.#splitAtRecord(fault, program);
        return null;
      case "slowWay":
        return this.#slow(machine.host, hosts, fault.amount);
      case "resetWays":
        for (const host of hosts) network.reset(machine.host, host);
        return null;
      case "forgottenWays":
        for (const host of hosts) network.forget(machine.host, host);
        return null;
      case "clockRate":
        machine.rate = fault.amount;
        return () => {
          machine.rate = 1;
        };
      case "appliedWithError":
        program.writeErrors.share = fault.amount;
        return () => {
          program.writeErrors.share = 0;
        };
      case "quotaExceeded":
        program.writeErrors.full = true;
        return () => {
          program.writeErrors.full = false;
        };
      default:
        return null;
    }
  }

  /** Splits the network between two steps of the protocol. `program` loses `fault.members`; the others keep only those. */
  #splitAtRecord(fault: ProgramFault, program: Program): void {
    const { programs, recordListeners } = this.#workload;
    let left = fault.amount;
    const split = (): void => {
      if (!recordListeners.delete(count) || this.#over) return;
      this.#world.trace.note("nemesis", `the network splits around ${program.name}`);
      this.#world.observer.marks.hit("3PC partition");
      for (const one of programs) {
        const members = one === program ? fault.members : ~fault.members;
        this.#lasts(fault.forMs, this.#cutOff(one.machine.host, this.#hostsOf({ ...fault, members })));
      }
    };
    const count = (): void => {
      if (--left === 0) split();
    };
    recordListeners.add(count);
    this.#world.later(LONGEST_TRIGGER_MS, split);
  }

  #hostsOf({ members }: ProgramFault): string[] {
    const chosen = this.#world.members.filter(({ slot }) => (members & (1 << slot)) !== 0);
    const vaults = this.#workload.vaults.filter((_, at) => (members & (1 << (FIRST_VAULT_BIT + at))) !== 0);
    return [...chosen, ...vaults].map(({ machine }) => machine.host);
  }

  #pause(program: Program, clockStops: boolean): (() => void) | null {
    const { life, machine } = program;
    if (life === null) return null;
    const { rate } = machine;
    this.#workload.asleep(life, clockStops);
    life.process.pause();
    if (clockStops) machine.rate = STOPPED_RATE;
    return () => {
      if (clockStops) machine.rate = rate;
      this.#workload.awake(life, clockStops);
      life.process.resume();
    };
  }

  #cutOff(host: string, others: readonly string[]): () => void {
    const { network } = this.#world;
    for (const other of others) {
      network.block(host, other);
      network.block(other, host);
    }
    return () => {
      for (const other of others) {
        network.unblock(host, other);
        network.unblock(other, host);
      }
    };
  }

  #slow(host: string, others: readonly string[], mostMs: number): () => void {
    const { network, plan } = this.#world;
    const links = others.flatMap((other) => [network.link(host, other), network.link(other, host)]);
    const { minDelayMs, maxDelayMs } = plan.cluster;
    for (const link of links) Object.assign(link, { minDelayMs: mostMs / 4, maxDelayMs: mostMs });
    return () => {
      for (const link of links) Object.assign(link, { minDelayMs, maxDelayMs });
    };
  }
}

function strikeVault({ kind }: ProgramFault, vault: Vault, process: VirtualProcess): () => void {
  if (kind === "pauseVault") {
    process.pause();
    return () => process.resume();
  }
  vault.end(kind === "crashVault");
  return () => vault.start();
}
