/**
 * Damages the disks of a majority, which no protocol survives unaided. Checks that recovery destroys no data and that
 * `quorate repair` reports correctly what remains.
 *
 * It works on copies of the disks taken at the end of the fault phase, with their unfinished writes and diverging logs.
 * The copies run in a separate network, so the run itself continues unchanged.
 */
import type { Logger } from "../../../environment.ts";
import { engines } from "../../../server/consensus/engines.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { assemble } from "../../../server/member/assemble.ts";
import { type Rebuilt, rebuild } from "../../../server/member/repair/rebuild.ts";
import { type Salvaged, salvage } from "../../../server/member/repair/salvage.ts";
import { identityName } from "../../../server/persistence/identity.ts";
import type { VirtualDisk } from "../../virtual/disk.ts";
import { VirtualMachine } from "../../virtual/machine.ts";
import { VirtualNetwork } from "../../virtual/network.ts";
import { streamFrom } from "../../virtual/random.ts";
import { Timeline } from "../../virtual/timeline.ts";
import { fingerprintOf } from "../reference-history.ts";
import { settle } from "../settle.ts";
import type { WorldMember } from "../world/member.ts";
import type { World } from "../world/world.ts";
import { damageFile, loseFile, misdirectWrite } from "./damage.ts";

const PROBABILITY = 0.3;
const SALVAGE_WITHIN_MS = 60_000;
const quiet: Logger = { debug() {}, info() {}, warn() {}, error() {} };

/**
 * In a fraction of the runs, damages a majority of the disks in a copy of the cluster, then checks repair and recovery.
 * Does nothing if no entry is committed yet, or if earlier damage is still unrepaired, because the two kinds of damage
 * could mask each other.
 */
export async function damageMajority(world: World): Promise<void> {
  const random = new SeededRandom(world.plan.seed ^ 0x6d616a6f);
  if (
    !random.bernoulli(PROBABILITY) ||
    world.observer.reference.index === 0 ||
    world.members.some(({ damaged }) => damaged)
  )
    return;
  const copy = new ClusterCopy(world, random);
  const intact = await examine(world, copy, "before any damage");
  if (intact.applied < world.observer.reference.index)
    return world.violated(
      "repair finds every committed entry",
      `undamaged disks give ${intact.applied} of ${world.observer.reference.index} entries`,
    );

  copy.damage();
  world.observer.coverage.hit("majority damaged");
  const damaged = await examine(world, copy, "after the damage");
  world.observer.coverage.hit(damaged.isComplete ? "repair without loss" : "repair with loss");

  for (let restart = 0; restart < 2; restart++) await copy.runUntilPowerLoss();
  const recovered = await examine(world, copy, "after the members recovered");
  const lost = damaged.intact.find((index) => index > recovered.base && !recovered.intact.includes(index));
  if (lost !== undefined || recovered.base < damaged.base)
    world.violated(
      "recovery keeps the last copy",
      `entry ${lost ?? damaged.base} was intact on some disk before the members restarted, and is on none after`,
    );
}

interface Examined extends Pick<Rebuilt, "applied" | "isComplete"> {
  readonly base: number;
  /** Indexes of the intact entries, up to the last committed one. */
  readonly intact: readonly number[];
}

/** Checks that a repair yields a state of the reference history, and is complete if it claims to be. */
async function examine(world: World, copy: ClusterCopy, when: string): Promise<Examined> {
  const { reference } = world.observer;
  const { applied, isComplete, unconfirmed } = rebuild(await copy.salvage(), { skipMissing: false });
  if (isComplete && applied < reference.index)
    world.violated(
      "repair reports every loss",
      `${when}, it reports none with ${applied} of ${reference.index} entries`,
    );

  // Entries after the last committed one are legitimate, but are ignored because the reference history has no state for
  // them.
  const salvaged = await copy.salvage();
  const entries = salvaged.entries.filter(({ index }) => index <= reference.index);
  const committed = rebuild({ ...salvaged, entries }, { skipMissing: false });
  const expected = reference.fingerprint(committed.applied);
  const found = fingerprintOf(committed.keyspace);
  const isClaimed = isComplete || (unconfirmed.length === 0 && committed.applied < applied);
  if (expected !== null && found !== expected && isClaimed)
    world.violated(
      "repair rebuilds the committed state",
      `${when}, its state at entry ${committed.applied} is "${found}" instead of "${expected}"`,
    );
  const intact = entries.filter(({ isIntact }) => isIntact).map(({ index }) => index);
  return { applied, isComplete, base: salvaged.base.index, intact };
}

class ClusterCopy {
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #timeline = new Timeline(settle);
  readonly #network: VirtualNetwork;
  readonly #members: { readonly original: WorldMember; readonly machine: VirtualMachine }[] = [];

  constructor(world: World, random: SeededRandom) {
    this.#world = world;
    this.#random = random;
    this.#network = new VirtualNetwork({ timeline: this.#timeline, random: streamFrom(random) });
    for (const original of world.members) {
      const { disk } = original.machine;
      if (!disk.files.includes(`${original.options.dataDir}/${identityName}`)) continue;
      const machine = this.#machine(original.name);
      copyFiles(disk, machine.disk, "");
      this.#members.push({ original, machine });
    }
  }

  /** Injects one fault into each disk of a majority. */
  damage(): void {
    const random = this.#random;
    const spared = random.below(Math.ceil(this.#members.length / 2));
    const first = random.below(this.#members.length);
    for (const [at, { original, machine }] of this.#members.entries()) {
      if ((first + at) % this.#members.length < spared) continue;
      const description = random.bernoulli(0.7)
        ? damageFile(machine.disk, random, random.between(1, 4), false)
        : random.bernoulli(0.5)
          ? misdirectWrite(machine.disk, random, random.between(512, 8_192))
          : loseFile(machine.disk, random);
      this.#world.trace.note("nemesis", `in a copy of ${original.name}: ${description ?? "nothing to damage"}`);
    }
  }

  /** Runs the members, then cuts the power either during recovery or after they have had time to elect a leader. */
  async runUntilPowerLoss(): Promise<void> {
    const { tuning, electionMs } = this.#world.plan.cluster;
    const server = { addresses: [], metricsAddresses: [], close: (): Promise<void> => Promise.resolve() };
    for (const { original, machine } of this.#members) {
      this.#world.resetDiskLatency({ machine });
      const { environment, process } = machine.boot(quiet);
      const parts = { environment, engines, tuning, openServer: async () => server };
      // A member may refuse to start. Only what it leaves on its disk matters.
      process.enter(() => void assemble(original.options, parts).catch(() => undefined));
    }
    await this.#timeline.run(this.#random.between(0, this.#random.bernoulli(0.3) ? 100 : 3 * electionMs));
    for (const { machine } of this.#members) machine.crash({ reset: true });
  }

  /** Copies all data directories to one machine and salvages them there, as an operator would. */
  async salvage(): Promise<Salvaged> {
    const operator = this.#machine("operator");
    for (const { machine } of this.#members) copyFiles(machine.disk, operator.disk, `${machine.name}/`);
    const directories = this.#members.map(({ original }) => `${original.name}/${original.options.dataDir}`);
    const result = salvage(operator.boot(quiet).environment.disk, engines, directories);
    let isSettled = false;
    const note = (): void => {
      isSettled = true;
    };
    result.then(note, note);
    if (!(await this.#timeline.run(SALVAGE_WITHIN_MS, () => isSettled))) throw new Error("the repair did not finish");
    operator.kill();
    return await result;
  }

  #machine(name: string): VirtualMachine {
    const random = streamFrom(this.#random);
    return new VirtualMachine({ name, host: name, timeline: this.#timeline, network: this.#network, random });
  }
}

function copyFiles(from: VirtualDisk, to: VirtualDisk, prefix: string): void {
  for (const path of from.files) to.place(`${prefix}${path}`, from.contentOf(path));
}
