/** Injects each client fault at its scheduled time, and reverts it when its duration has elapsed. */
import type { VirtualProcess } from "../../virtual/process.ts";
import { ClientProcess } from "../client-processes/client-process.ts";
import { type ClientFault, describeClientFault, FIRST_DATABASE_BIT, isDatabaseFault } from "../plan/recipe-plan.ts";
import type { SimDatabase } from "../transactions/sim-database.ts";
import { storesDecision } from "../transactions/undecided.ts";
import type { World } from "../world/world.ts";
import type { RecipeWorkload } from "./workload.ts";

/** The clock rate that approximates a stopped clock. */
const STOPPED_RATE = 1e-9;
/**
 * A `splitAtRecord` partition waits for a number of three-phase record updates. It starts after this many ms even if
 * they have not all occurred.
 */
const MAX_TRIGGER_WAIT_MS = 500;

export class ClientNemesis {
  /** The number of faults injected so far, by kind. */
  readonly injected: Map<string, number> = new Map();
  readonly #world: World;
  readonly #workload: RecipeWorkload;
  readonly #active = new Set<() => void>();
  #stopped = false;

  constructor(world: World, workload: RecipeWorkload) {
    this.#world = world;
    this.#workload = workload;
  }

  start(): void {
    for (const fault of this.#workload.plan.faults) {
      this.#world.timeline.at(fault.at, () => {
        if (!this.#stopped && this.#world.violation === null) this.#begin(fault);
      });
    }
  }

  /** Stops injecting faults and reverts the active ones. */
  heal(): void {
    this.#stopped = true;
    for (const undo of this.#active) undo();
  }

  #begin(fault: ClientFault): void {
    const target = (isDatabaseFault(fault.kind) ? this.#workload.databases : this.#workload.clients)[fault.target];
    const process = target?.machine.process ?? null;
    // Write errors and `splitAtRecord` partitions begin whether or not the client is running.
    const needsProcess = !["appliedWithError", "quotaExceeded", "lateRequests", "splitAtRecord"].includes(fault.kind);
    if (target === undefined || (needsProcess && (process === null || process.paused))) return;
    this.#world.trace.note("nemesis", describeClientFault(fault));
    const name = `client: ${fault.kind}`;
    this.injected.set(name, (this.injected.get(name) ?? 0) + 1);
    const undo =
      target instanceof ClientProcess
        ? this.#inject(fault, target)
        : process && injectDatabaseFault(fault, target, process);
    if (undo !== null) this.#undoAfter(fault.forMs, undo);
  }

  #undoAfter(forMs: number, undo: () => void): void {
    const once = (): void => {
      if (this.#active.delete(once)) undo();
    };
    this.#active.add(once);
    this.#world.later(forMs, once);
  }

  /** Injects a fault. Returns the function that reverts it, or null if there is nothing to revert. */
  #inject(fault: ClientFault, client: ClientProcess): (() => void) | null {
    const { network } = this.#world;
    const { machine } = client;
    const hosts = this.#hostsOf(fault);
    switch (fault.kind) {
      case "crash":
      case "kill":
        this.#workload.end(client, fault.kind === "crash");
        return () => this.#workload.begin(client);
      case "pause":
        return this.#pause(client, false);
      case "freeze":
        return this.#pause(client, true);
      case "cutOff":
        return this.#cutOff(machine.host, hosts);
      case "cutAtDecision":
        client.writeErrors.drops = (request, part) => {
          if (this.#stopped || part !== (fault.amount === 0 ? "request" : "response") || !storesDecision(request))
            return false;
          client.writeErrors.drops = null;
          this.#begin({ ...fault, kind: "cutOff", at: this.#world.timeline.now });
          return true;
        };
        return null;
      case "splitAtRecord":
        this.#splitAtRecord(fault, client);
        return null;
      case "slowWay":
        return this.#slow(machine.host, hosts, fault.amount);
      case "resetWays":
        for (const host of hosts) network.reset(machine.host, host);
        return null;
      case "forgottenWays":
        for (const host of hosts) network.blackhole(machine.host, host);
        return null;
      case "clockRate":
        machine.rate = fault.amount;
        return () => {
          machine.rate = 1;
        };
      case "appliedWithError":
        client.writeErrors.share = fault.amount;
        return () => {
          client.writeErrors.share = 0;
        };
      case "quotaExceeded":
        client.writeErrors.full = true;
        return () => {
          client.writeErrors.full = false;
        };
      case "lateRequests":
        client.writeErrors.late.share = fault.amount;
        return () => {
          client.writeErrors.late.share = 0;
        };
      default:
        return null;
    }
  }

  /**
   * Splits the network after `fault.amount` three-phase record updates, or after `MAX_TRIGGER_WAIT_MS` at the latest.
   * `client` is cut off from the hosts in `fault.members`, and the other clients from all remaining hosts.
   */
  #splitAtRecord(fault: ClientFault, client: ClientProcess): void {
    const { clients, recordListeners } = this.#workload;
    let left = fault.amount;
    const split = (): void => {
      if (!recordListeners.delete(count) || this.#stopped) return;
      this.#world.trace.note("nemesis", `the network splits around ${client.name}`);
      this.#world.observer.coverage.hit("3PC partition");
      for (const other of clients) {
        const members = other === client ? fault.members : ~fault.members;
        this.#undoAfter(fault.forMs, this.#cutOff(other.machine.host, this.#hostsOf({ ...fault, members })));
      }
    };
    const count = (): void => {
      if (--left === 0) split();
    };
    recordListeners.add(count);
    this.#world.later(MAX_TRIGGER_WAIT_MS, split);
  }

  #hostsOf({ members }: ClientFault): string[] {
    const chosen = this.#world.members.filter(({ slot }) => (members & (1 << slot)) !== 0);
    const databases = this.#workload.databases.filter((_, at) => (members & (1 << (FIRST_DATABASE_BIT + at))) !== 0);
    return [...chosen, ...databases].map(({ machine }) => machine.host);
  }

  #pause(client: ClientProcess, clockStops: boolean): (() => void) | null {
    const { incarnation, machine } = client;
    if (incarnation === null) return null;
    const { rate } = machine;
    this.#workload.paused(incarnation, clockStops);
    incarnation.process.pause();
    if (clockStops) machine.rate = STOPPED_RATE;
    return () => {
      if (clockStops) machine.rate = rate;
      this.#workload.resumed(incarnation, clockStops);
      incarnation.process.resume();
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

  #slow(host: string, others: readonly string[], maxMs: number): () => void {
    const { network, plan } = this.#world;
    const links = others.flatMap((other) => [network.link(host, other), network.link(other, host)]);
    const { minDelayMs, maxDelayMs } = plan.cluster;
    for (const link of links) Object.assign(link, { minDelayMs: maxMs / 4, maxDelayMs: maxMs });
    return () => {
      for (const link of links) Object.assign(link, { minDelayMs, maxDelayMs });
    };
  }
}

function injectDatabaseFault({ kind }: ClientFault, database: SimDatabase, process: VirtualProcess): () => void {
  if (kind === "pauseVault") {
    process.pause();
    return () => process.resume();
  }
  database.end(kind === "crashVault");
  return () => database.start();
}
