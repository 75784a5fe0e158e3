/**
 * The client processes of a run. Each incarnation runs one loop per recipe in the plan, all concurrently.
 *
 *     faults ──▶ faults ended: every client must complete every recipe ──▶ stopping: nothing may be left behind
 */

import { rangeRequest } from "../../../client/kv/requests.ts";
import { QuorateError } from "../../../errors.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "../../../shared/arguments/check.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { TRANSACTIONS } from "../../../transactions/options.ts";
import { VirtualMachine } from "../../virtual/machine.ts";
import { streamFrom } from "../../virtual/random.ts";
import { type ClientIncarnation, ClientProcess } from "../client-processes/client-process.ts";
import { EntityHistory } from "../entities/history.ts";
import type { EventTime } from "../history.ts";
import type { OperationName, RecipePlan } from "../plan/recipe-plan.ts";
import { fullStackOf } from "../stack-frames.ts";
import { StepsHistory } from "../steps/history.ts";
import { TransactionRecorder } from "../transactions/recorder.ts";
import { SimDatabase } from "../transactions/sim-database.ts";
import { undecided } from "../transactions/undecided.ts";
import { WorkRecorder } from "../work/recorder.ts";
import type { World } from "../world/world.ts";
import { ClientContext, type SharedContext } from "./client-context.ts";
import { backgroundJobs, operations } from "./operations.ts";
import { RecipeRecorder } from "./recorder.ts";

/** The error codes with which the recipes are documented to fail. */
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

/** The key prefixes of holders and waiters. No such key may remain after the clients stop. */
const WAIT_QUEUE_PREFIXES = ["lock/", "rw/", "election/"];
const NESTED_WAIT_QUEUE_KEY = /^(semaphore\/[^/]+\/\/line|double-barrier\/[^/]+\/\/in|rate\/[^/]+\/\/wait(er)?)\//;
/** The keys of messages, their claims and their metadata. None may remain after all work is done. */
const PENDING_WORK_KEY = /^(queue|task)\/[^/]+\/\/([mkdcsahpz]|g\/ticket)\//;
/** The steps, mailboxes, notices, cancellation requests, slots and waiting messages of unfinished workflows. */
const WORKFLOW_KEY = /^task\/(flow|child|scenario-\w+)\/\/(steps|g\/[wzl]|[lv])\//;
/** The stops, waits, stored lists and unfinished members of groups. */
const GROUP_KEY = /^task\/(import|row)\/\/(g\/[xy]|steps|members\/[^/]+\/open)\//;
/** The records of the wake-ups, messages and tasks of entities, in both stores. */
const ENTITY_TASK_KEY = /^(annex\/)?task\/(account\/\w+|notice)\/\/t\//;
/** The failed messages of entities whose follower has not been submitted yet. */
const FOLLOWER_KEY = /^(annex\/)?task\/account\/sends\/\/ended\//;
/** The keys of task records. The value shows whether the task has ended. */
const TASK_RECORD_KEY = /^task\/[^/]+\/\/t\//;
/**
 * The number of hosts that clients are normally configured with. It includes members that may be added later, as if the
 * clients used DNS.
 */
const MAX_MEMBERS = 12;
const COMPACT_INTERVAL_MS = 700;
/** The recovery interval for transactions that submit tasks. The default would make those runs much longer. */
const SWEEP_MS = 2_000;

export class RecipeWorkload implements SharedContext {
  readonly plan: RecipePlan;
  readonly recorder: RecipeRecorder;
  readonly work: WorkRecorder;
  readonly steps: StepsHistory;
  readonly entities: EntityHistory;
  readonly transactions: TransactionRecorder;
  readonly clients: readonly ClientProcess[];
  readonly databases: readonly SimDatabase[];
  readonly recordListeners: Set<() => void> = new Set();
  faultsEnded = false;
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #contexts = new Map<ClientProcess, ClientContext>();
  readonly #counters = new Map<string, number>();
  /** The pairs of incarnation and recipe that have completed an operation since the faults ended. */
  readonly #progress = new Map<string, number>();
  #stopping = false;

  constructor(world: World, plan: RecipePlan) {
    this.#world = world;
    this.plan = plan;
    this.#random = new SeededRandom(world.plan.seed ^ 0x75736573);
    const timestamp = (): EventTime => world.observer.recorder.timestamp();
    this.recorder = new RecipeRecorder(timestamp);
    this.work = new WorkRecorder(timestamp, plan.work?.attempts ?? 0);
    this.steps = new StepsHistory(timestamp);
    this.entities = new EntityHistory(timestamp);
    this.transactions = new TransactionRecorder(timestamp);
    // In three-phase runs the cluster is down for long periods, during which clients dial every known host. In those
    // runs, clients therefore know only the initial members, unless a fault may add one.
    const { cluster, faults } = world.plan;
    const mayGrow = faults.some(({ kind }) => kind === "addLearner" || kind === "addVoter" || kind === "replace");
    const known = plan.transactions?.threePhase === undefined || mayGrow ? MAX_MEMBERS : cluster.members;
    const hosts = Array.from({ length: known }, (_, slot) => `m${slot}`);
    const log = (_fields: object, message: string): void => world.trace.note("program", message);
    const logger = { debug: log, info: log, warn: log, error: log };
    this.clients = Array.from({ length: plan.programs }, (_, at) => {
      const { timeline, network } = world;
      const host = `p${at}`;
      const machine = new VirtualMachine({ name: host, host, timeline, random: streamFrom(this.#random), network });
      machine.wallShiftMs = (plan.steps ?? plan.entities)?.wallShiftsMs[at] ?? 0;
      return new ClientProcess({
        machine,
        hosts,
        limits: plan.store,
        keepalive: plan.keepalive,
        sessionTtlMs: plan.ttlMs,
        transactions: pick(plan.transactions ?? { sweepMs: SWEEP_MS }, TRANSACTIONS),
        logger,
        seed: world.plan.seed + at,
      });
    });
    this.databases = Array.from({ length: plan.transactions?.vaults ?? 0 }, (_, at) => {
      const { timeline, network } = world;
      // The host name is also the participant name. "vault" is the plan's term for a simulated database.
      const host = `vault${at}`;
      const random = streamFrom(this.#random);
      return new SimDatabase(new VirtualMachine({ name: host, host, timeline, random, network }), logger);
    });
  }

  start(): void {
    for (const database of this.databases) database.start();
    for (const client of this.clients) this.begin(client);
    if (this.plan.compacts) this.#compactLater();
  }

  /** Starts a client process and, unless the workload is stopping, its operation loops and background jobs. */
  begin(client: ClientProcess): void {
    const incarnation = client.start();
    const ctx = new ClientContext(incarnation, streamFrom(this.#random), this);
    this.#contexts.set(client, ctx);
    this.#world.trace.note(incarnation.name, "starts");
    if (this.#stopping) return;
    incarnation.process.enter(() => {
      for (const name of this.plan.recipes) this.#loop(ctx, name);
      for (const name of this.plan.recipes) {
        for (const job of backgroundJobs[name] ?? [])
          job(ctx).catch((error: unknown) => this.reportUnexpected(incarnation, name, error));
      }
    });
  }

  /**
   * Kills a client process.
   *
   * @param powerLoss simulate a power failure, which does not close the connections
   */
  end(client: ClientProcess, powerLoss: boolean): void {
    const { incarnation } = client;
    if (incarnation === null) return;
    this.#world.trace.note(incarnation.name, powerLoss ? "loses power" : "is killed");
    this.recorder.died(incarnation);
    this.work.died(incarnation);
    if (powerLoss) client.crash();
    else client.kill();
  }

  /** Records that a client process is paused. */
  paused(incarnation: ClientIncarnation, clockStops: boolean): void {
    const { now } = this.#world.timeline;
    this.recorder.paused(incarnation, now, clockStops);
    this.work.paused(incarnation, now, clockStops);
    if (clockStops) this.steps.stoppedClocks.add(incarnation.name);
  }

  /** Records that a client process is about to resume. */
  resumed(incarnation: ClientIncarnation, clockStopped: boolean): void {
    const { now } = this.#world.timeline;
    this.recorder.resumed(incarnation, now, clockStopped);
    this.work.resumed(incarnation, now, clockStopped);
  }

  /** Stops the operation loops and aborts their pending calls. */
  stop(): void {
    this.#stopping = true;
    for (const [client, ctx] of this.#contexts) {
      if (client.incarnation === ctx.incarnation) ctx.incarnation.process.enter(() => ctx.stop());
    }
  }

  /** Describes the clients that have not completed every recipe since the faults ended. */
  waiting(): string[] {
    return this.clients.flatMap(({ incarnation, name }) => {
      if (incarnation === null) return [`${name} is not running`];
      const open = this.plan.recipes.filter((recipe) => !this.#progress.has(`${incarnation.name} ${recipe}`));
      return open.length === 0 ? [] : [`${incarnation.name} waits for: ${open.join(", ")}`];
    });
  }

  /**
   * Describes what remains in the store and the databases: wait queue keys, unfinished messages and tasks, and
   * undecided transactions.
   */
  leftBehind(): string[] {
    const { keyspace } = this.#world.observer.reference;
    const isLeftover = ({ key, value }: KeyValue): boolean =>
      WAIT_QUEUE_PREFIXES.some((prefix) => key.startsWith(prefix)) ||
      NESTED_WAIT_QUEUE_KEY.test(key) ||
      PENDING_WORK_KEY.test(key) ||
      WORKFLOW_KEY.test(key) ||
      GROUP_KEY.test(key) ||
      FOLLOWER_KEY.test(key) ||
      ((TASK_RECORD_KEY.test(key) || ENTITY_TASK_KEY.test(key)) && value.includes('"open"'));
    const { kvs } = keyspace.range(rangeRequest("\0", { rangeEnd: "\0" }));
    return [...kvs.filter(isLeftover).map(({ key }) => key), ...undecided(kvs, this.databases)];
  }

  nextNumber(counter: string): number {
    const number = this.#counters.get(counter) ?? 0;
    this.#counters.set(counter, number + 1);
    return number;
  }

  later(delayMs: number, run: () => void): void {
    this.#world.later(delayMs, run);
  }

  reportUnexpected(incarnation: ClientIncarnation, description: string, error: unknown): void {
    const text = fullStackOf(error);
    const code = error instanceof QuorateError ? `${error.code}: ` : "";
    this.#world.violated(
      "recipes fail only with documented errors",
      `${incarnation.name}, ${description}: ${code}${text}`,
    );
  }

  #loop(ctx: ClientContext, name: OperationName): void {
    const { incarnation } = ctx;
    const run = async (): Promise<void> => {
      while (!ctx.stopping.aborted) {
        await ctx.sleep(this.plan.thinkMs);
        const startedAfterFaults = this.faultsEnded;
        try {
          await operations[name](ctx);
        } catch (error) {
          if (!(error instanceof QuorateError) || !EXPECTED.has(error.code)) throw error;
          this.#world.trace.note(incarnation.name, `${name}: ${error.code}`);
          continue;
        }
        this.#world.trace.note(incarnation.name, `${name}: done`);
        if (startedAfterFaults) this.#progress.set(`${incarnation.name} ${name}`, 1);
      }
    };
    run().catch((error: unknown) => this.reportUnexpected(incarnation, name, error));
  }

  #compactLater(): void {
    this.#world.later(this.#random.between(0, 2 * COMPACT_INTERVAL_MS), () => {
      if (this.#stopping) return;
      const { incarnation } = this.clients[this.#random.below(this.clients.length)] as ClientProcess;
      const { revision, compactRevision } = this.#world.observer.reference.keyspace;
      if (incarnation !== null && revision > compactRevision) {
        incarnation.process.enter(() => void incarnation.quorate.store.compact(revision).catch(() => undefined));
      }
      this.#compactLater();
    });
  }
}
