/**
 * All programs of a run, and what they do: every life of one runs a loop for each recipe of the plan, all at once.
 *
 *     under faults ──▶ calm: all who live must get on with every recipe ──▶ stopping: nothing may be left behind
 */

import { rangeRequest } from "../../../client/kv/requests.ts";
import { TRANSACTIONS } from "../../../client/transactions/transactions.ts";
import { isError, QuorateError } from "../../../errors.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "../../../shared/arguments/check.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { VirtualMachine } from "../../virtual/machine.ts";
import { streamFrom } from "../../virtual/random.ts";
import { Program, type ProgramLife } from "../client-processes/client-process.ts";
import type { Moment } from "../history.ts";
import type { RecipePlan, UseName } from "../plan/recipe-plan.ts";
import { TransactionRecorder } from "../transactions/recorder.ts";
import { Vault } from "../transactions/sim-database.ts";
import { undecided } from "../transactions/undecided.ts";
import { WorkRecorder } from "../work/recorder.ts";
import type { World } from "../world/world.ts";
import { type Stage, User } from "./client-context.ts";
import { roles, uses } from "./operations.ts";
import { RecipeRecorder } from "./recorder.ts";

/** What a recipe may be rejected with, and what its header says of it. */
const EXPECTED: ReadonlySet<string> = new Set([
  "TIMEOUT",
  "ABORTED",
  "UNAVAILABLE",
  "NO_LEADER",
  "NO_SPACE",
  "OUTCOME_UNKNOWN",
  "SESSION_LOST",
  "RELEASED",
  "FENCED",
  "HANDED_OVER",
  "QUEUE_FULL",
  "TRANSACTION_ABORTED",
]);

/** Keys of those who hold or wait: gone when nobody does. */
const LINES = ["lock/", "rw/", "election/"];
const INNER_LINES = /^(semaphore\/[^/]+\/\/line|double-barrier\/[^/]+\/\/in)\//;
/** Messages, who has them, and what belongs to them: gone when all is done. */
const UNDONE = /^(queue|task)\/[^/]+\/\/[mkdcsahpz]\//;
/** Tasks; their value says whether they have ended. */
const RECORDS = /^task\/[^/]+\/\/t\//;
/** Members that may come later are known from the start, as a name service would know them. */
const MOST_MEMBERS = 12;
const COMPACTS_EVERY_MS = 700;

export class RecipeWorkload implements Stage {
  readonly plan: RecipePlan;
  readonly recorder: RecipeRecorder;
  readonly work: WorkRecorder;
  readonly transactions: TransactionRecorder;
  readonly programs: readonly Program[];
  readonly vaults: readonly Vault[];
  readonly recordListeners: Set<() => void> = new Set();
  calm = false;
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #users = new Map<Program, User>();
  readonly #numbers = new Map<string, number>();
  /** How often each life got on with each recipe since it is calm. */
  readonly #progress = new Map<string, number>();
  #stopping = false;

  constructor(world: World, plan: RecipePlan) {
    this.#world = world;
    this.plan = plan;
    this.#random = new SeededRandom(world.plan.seed ^ 0x75736573);
    const moment = (): Moment => world.observer.recorder.moment();
    this.recorder = new RecipeRecorder(moment);
    this.work = new WorkRecorder(moment, plan.work?.attempts ?? 0);
    this.transactions = new TransactionRecorder(moment);
    // Three-phase runs spend much time with the cluster down, when clients dial every known host.
    const { cluster, faults } = world.plan;
    const mayGrow = faults.some(({ kind }) => kind === "addLearner" || kind === "addVoter" || kind === "replace");
    const known = plan.transactions?.threePhase === undefined || mayGrow ? MOST_MEMBERS : cluster.members;
    const hosts = Array.from({ length: known }, (_, slot) => `m${slot}`);
    const say = (_fields: object, message: string): void => world.trace.note("program", message);
    const logger = { debug: say, info: say, warn: say, error: say };
    this.programs = Array.from({ length: plan.programs }, (_, at) => {
      const { timeline, network } = world;
      const host = `p${at}`;
      const machine = new VirtualMachine({ name: host, host, timeline, random: streamFrom(this.#random), network });
      return new Program({
        machine,
        hosts,
        limits: plan.store,
        keepalive: plan.keepalive,
        sessionTtlMs: plan.ttlMs,
        transactions: pick(plan.transactions ?? {}, TRANSACTIONS),
        logger,
        seed: world.plan.seed + at,
      });
    });
    this.vaults = Array.from({ length: plan.transactions?.vaults ?? 0 }, (_, at) => {
      const { timeline, network } = world;
      const host = `vault${at}`;
      const random = streamFrom(this.#random);
      return new Vault(new VirtualMachine({ name: host, host, timeline, random, network }), logger);
    });
  }

  start(): void {
    for (const vault of this.vaults) vault.start();
    for (const program of this.programs) this.begin(program);
    if (this.plan.compacts) this.#compactLater();
  }

  /** A program starts, and does everything at once. */
  begin(program: Program): void {
    const life = program.start();
    const user = new User(life, streamFrom(this.#random), this);
    this.#users.set(program, user);
    this.#world.trace.note(life.name, "starts");
    if (this.#stopping) return;
    life.process.enter(() => {
      for (const name of this.plan.recipes) this.#loop(user, name);
      for (const name of this.plan.recipes) {
        for (const role of roles[name] ?? []) role(user).catch((error: unknown) => this.unexpected(life, name, error));
      }
    });
  }

  /** @param power its connections are not even closed */
  end(program: Program, power: boolean): void {
    const { life } = program;
    if (life === null) return;
    this.#world.trace.note(life.name, power ? "loses power" : "is killed");
    this.recorder.died(life);
    this.work.died(life);
    if (power) program.crash();
    else program.kill();
  }

  /** A program stands still. */
  asleep(life: ProgramLife, clockStops: boolean): void {
    const { now } = this.#world.timeline;
    this.recorder.asleep(life, now, clockStops);
    this.work.asleep(life, now, clockStops);
  }

  /** It is about to go on. */
  awake(life: ProgramLife, clockStopped: boolean): void {
    const { now } = this.#world.timeline;
    this.recorder.awake(life, now, clockStopped);
    this.work.awake(life, now, clockStopped);
  }

  /** No more uses; waits are given up. */
  stop(): void {
    this.#stopping = true;
    for (const [program, user] of this.#users) {
      if (program.life === user.life) user.life.process.enter(() => user.stop());
    }
  }

  /** Who has not got on since it is calm, in words. */
  waiting(): string[] {
    return this.programs.flatMap(({ life, name }) => {
      if (life === null) return [`${name} does not run`];
      const open = this.plan.recipes.filter((recipe) => !this.#progress.has(`${life.name} ${recipe}`));
      return open.length === 0 ? [] : [`${life.name} waits for: ${open.join(", ")}`];
    });
  }

  /** Keys in lines that nobody stands in any more, and what is still to be done. */
  leftBehind(): string[] {
    const { keyspace } = this.#world.observer.truth;
    const isLeft = ({ key, value }: KeyValue): boolean =>
      LINES.some((prefix) => key.startsWith(prefix)) ||
      INNER_LINES.test(key) ||
      UNDONE.test(key) ||
      (RECORDS.test(key) && value.includes('"open"'));
    const { kvs } = keyspace.range(rangeRequest("\0", { rangeEnd: "\0" }));
    return [...kvs.filter(isLeft).map(({ key }) => key), ...undecided(kvs, this.vaults)];
  }

  nextUse(what: string): number {
    const number = this.#numbers.get(what) ?? 0;
    this.#numbers.set(what, number + 1);
    return number;
  }

  later(delayMs: number, run: () => void): void {
    this.#world.later(delayMs, run);
  }

  unexpected(life: ProgramLife, what: string, error: unknown): void {
    const text = isError(error) ? (error.stack ?? error.message) : String(error);
    const code = error instanceof QuorateError ? `${error.code}: ` : "";
    this.#world.violated("recipes fail as they say", `${life.name}, ${what}: ${code}${text}`);
  }

  #loop(user: User, name: UseName): void {
    const { life } = user;
    const run = async (): Promise<void> => {
      while (!user.stopping.aborted) {
        await user.sleep(this.plan.thinkMs);
        const wasCalm = this.calm;
        try {
          await uses[name](user);
        } catch (error) {
          if (!(error instanceof QuorateError) || !EXPECTED.has(error.code)) throw error;
          this.#world.trace.note(life.name, `${name}: ${error.code}`);
          continue;
        }
        this.#world.trace.note(life.name, `${name}: done`);
        if (wasCalm) this.#progress.set(`${life.name} ${name}`, 1);
      }
    };
    run().catch((error: unknown) => this.unexpected(life, name, error));
  }

  #compactLater(): void {
    this.#world.later(this.#random.between(0, 2 * COMPACTS_EVERY_MS), () => {
      if (this.#stopping) return;
      const { life } = this.programs[this.#random.below(this.programs.length)] as Program;
      const { revision, compactRevision } = this.#world.observer.truth.keyspace;
      if (life !== null && revision > compactRevision) {
        life.process.enter(() => void life.quorate.store.compact(revision).catch(() => undefined));
      }
      this.#compactLater();
    });
  }
}
