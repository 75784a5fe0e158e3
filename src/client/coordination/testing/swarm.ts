/**
 * A seeded random simulation of several clients that use several recipes concurrently. It has two phases:
 *
 * 1. Faults: pauses longer than the lease, crashes, unknown outcomes, outages, broken watches, compactions and high
 *    latency.
 * 2. No faults: every client must make progress, and no holder or waiter keys may remain at the end.
 */

import { assert, QuorateError } from "../../../errors.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { streamFrom } from "../../../simulator/virtual/random.ts";
import { hasCode } from "../../context/operation-context.ts";
import { plain } from "../../kv/codec.ts";
import { SharedSession } from "../../session/shared-session.ts";
import { Counter } from "../counter.ts";
import { Guard } from "../guard.ts";
import type { Hold } from "../hold.ts";
import { Group } from "../membership.ts";
import { Mutex } from "../mutex.ts";
import { RankedElection } from "../ranked-election.ts";
import { ReadWriteLock } from "../read-write-lock.ts";
import { Semaphore } from "../semaphore.ts";
import { ExclusionChecker, FencedResource, Violation } from "./exclusion-checker.ts";
import { type Participant, Participants } from "./participants.ts";

const CLIENTS = 4;
const FAULTS_MS = 40_000;
/** Every client must make progress within this time after the faults stop. */
const RECOVERY_MS = 90_000;
const TTL_MS = 3_000;
const PERMITS = 3;
/** Addition n adds `BASE ** n`, so digit n of the sum shows how many times it was applied. */
const BASE = 4n;
/** The error codes that calls may fail with because of the injected faults. */
const EXPECTED_CODES = new Set(
  `TIMEOUT ABORTED SESSION_LOST UNAVAILABLE RELEASED FENCED OUTCOME_UNKNOWN HANDED_OVER`.split(" "),
);

export interface SwarmResult {
  readonly seed: number;
  /** The number of grants per recipe. */
  readonly grants: Readonly<Record<string, number>>;
  readonly adds: { readonly acknowledged: number; readonly unknown: number };
  readonly events: number;
  readonly revision: number;
}

/** The outcome of one counter addition. */
type AddOutcome = "in flight" | "acknowledged" | "unknown";

interface SwarmClient extends Participant {
  readonly name: string;
  readonly writers: SharedSession;
  readonly random: SeededRandom;
}

class Swarm {
  readonly world: Participants;
  readonly random: SeededRandom;
  readonly mutex = new ExclusionChecker("mutex");
  readonly readWrite = new ExclusionChecker("read-write lock", { ordered: false });
  readonly semaphore = new ExclusionChecker("semaphore", { limit: PERMITS, ordered: false });
  readonly election = new ExclusionChecker("ranked election");
  readonly group = new ExclusionChecker("group");
  readonly resource = new FencedResource("resource");
  readonly addOutcomes: AddOutcome[] = [];
  /** The number of operations completed since the faults stopped, per client and recipe. */
  readonly progress = new Map<string, number>();
  violation: Error | null = null;
  stopping = false;
  faultsStopped = false;
  clients: SwarmClient[] = [];
  #clientsStarted = 0;

  constructor(seed: number) {
    this.world = new Participants(seed);
    this.random = streamFrom(this.world.random);
  }

  /** Starts a client that runs every recipe in `RECIPES` concurrently. */
  startClient(): void {
    const participant = this.world.join(TTL_MS);
    const client: SwarmClient = {
      ...participant,
      name: `client ${++this.#clientsStarted}`,
      writers: new SharedSession(participant.store, { ttlMs: 60_000 }),
      random: streamFrom(this.random),
    };
    client.store.faults.latencyMs = () => this.#latency(client.random);
    this.clients.push(client);
    this.#loop(client, "mutex", () => this.#useMutex(client));
    this.#loop(client, "read", () => this.#useReadWrite(client, "read"));
    this.#loop(client, "write", () => this.#useReadWrite(client, "write"));
    this.#loop(client, "semaphore", () => this.#useSemaphore(client));
    this.#loop(client, "election", () => this.#useElection(client));
    this.#loop(client, "group", () => this.#useGroup(client));
    this.#loop(client, "counter", () => this.#add(client, new Counter(client.writers, "c")));
    const reused = new Counter(client.writers, "c");
    this.#loop(client, "reused counter", () => this.#add(client, reused));
  }

  /**
   * Returns true if every live client has completed an operation of every recipe in `RECIPES` since the faults stopped.
   */
  allMadeProgress(): boolean {
    return this.clients.every(({ name }) =>
      RECIPES.every((recipe) => (this.progress.get(`${name} ${recipe}`) ?? 0) > 0),
    );
  }

  sleep(client: SwarmClient, ms: number): Promise<void> {
    return new Promise((resolve) => client.store.clock.after(ms, resolve));
  }

  #latency(random: SeededRandom): number {
    if (!this.faultsStopped && random.bernoulli(0.01)) return random.between(100, 2_000);
    return random.between(0.1, 5);
  }

  #loop(client: SwarmClient, recipe: string, use: () => Promise<void>): void {
    const run = async (): Promise<void> => {
      while (!this.stopping) {
        await this.sleep(client, client.random.between(1, 300));
        try {
          await use();
          if (this.faultsStopped)
            this.progress.set(`${client.name} ${recipe}`, 1 + (this.progress.get(`${client.name} ${recipe}`) ?? 0));
        } catch (error) {
          if (!(error instanceof QuorateError) || !EXPECTED_CODES.has(error.code)) throw error;
        }
      }
    };
    run().catch((error: Error) => {
      this.violation ??= error;
    });
  }

  /** Returns call options with either a random timeout or none. There is no timeout after the faults have stopped. */
  #randomTimeout(client: SwarmClient): { readonly timeoutMs?: number } {
    if (this.faultsStopped || client.random.bernoulli(0.6)) return {};
    return { timeoutMs: client.random.between(1, 5_000) };
  }

  async #useMutex(client: SwarmClient): Promise<void> {
    const mutex = new Mutex(client.source, "m");
    const lock = client.random.bernoulli(0.1)
      ? await mutex.tryAcquire()
      : await mutex.acquire(this.#randomTimeout(client));
    if (lock === null) return;
    this.mutex.recordGrant({ client: client.name, process: client.process, hold: lock, weight: 1, shared: false });
    try {
      for (let left = client.random.below(4); left > 0; left--) {
        await this.sleep(client, client.random.between(1, 200));
        if (lock.held) this.resource.write(lock);
        if (client.random.bernoulli(0.5)) await new Guard(client.store, [lock], plain).put("guarded", `${lock.fence}`);
      }
    } finally {
      await this.#release(client, lock);
    }
  }

  async #useReadWrite(client: SwarmClient, side: "read" | "write"): Promise<void> {
    const lock = await new ReadWriteLock(client.source, "r")[side].acquire(this.#randomTimeout(client));
    this.readWrite.recordGrant({
      client: client.name,
      process: client.process,
      hold: lock,
      weight: 1,
      shared: side === "read",
    });
    await this.sleep(client, client.random.between(1, 100));
    await this.#release(client, lock);
  }

  async #useSemaphore(client: SwarmClient): Promise<void> {
    const permits = 1 + client.random.below(PERMITS);
    const semaphore = new Semaphore(client.source, "s", { permits: PERMITS });
    const permit = await semaphore.acquire({ permits, ...this.#randomTimeout(client) });
    this.semaphore.recordGrant({
      client: client.name,
      process: client.process,
      hold: permit,
      weight: permits,
      shared: false,
    });
    await this.sleep(client, client.random.between(1, 100));
    await this.#release(client, permit);
  }

  async #useElection(client: SwarmClient): Promise<void> {
    const election = new RankedElection(client.source, "e", { handOverMs: 50 });
    const number = client.random.below(5);
    const leadership = await election.campaign({ number }, this.#randomTimeout(client));
    this.election.recordGrant({
      client: client.name,
      process: client.process,
      hold: leadership,
      weight: 1,
      shared: false,
    });
    await this.sleep(client, client.random.between(1, 300));
    await this.#release(client, leadership);
  }

  /**
   * Joins the group, waits, then leaves. All clients use the same member name and value, so they compete for one key.
   */
  async #useGroup(client: SwarmClient): Promise<void> {
    const member = await new Group(client.source, "g")
      .join("a", "", this.#randomTimeout(client))
      .catch((error: unknown) => {
        if (hasCode(error, "TAKEN")) return null;
        throw error;
      });
    if (member === null) return;
    this.group.recordGrant({ client: client.name, process: client.process, hold: member, weight: 1, shared: false });
    await this.sleep(client, client.random.between(1, 100));
    await this.#release(client, member);
  }

  async #add(
    client: SwarmClient,
    counter: { add(delta: bigint, options?: { timeoutMs?: number }): Promise<bigint> },
  ): Promise<void> {
    const index = this.addOutcomes.length;
    this.addOutcomes.push("in flight");
    try {
      await counter.add(
        BASE ** BigInt(index),
        client.random.bernoulli(0.1) && !this.faultsStopped ? { timeoutMs: 3 } : {},
      );
      this.addOutcomes[index] = "acknowledged";
    } catch (error) {
      this.addOutcomes[index] = "unknown";
      throw error;
    }
  }

  async #release(client: SwarmClient, hold: Hold): Promise<void> {
    await (client.random.bernoulli(0.2) && !this.faultsStopped
      ? hold.release({ timeoutMs: 5 })
      : hold[Symbol.asyncDispose]());
  }

  /** Injects a random fault into a random client or the server. Some draws inject nothing. */
  injectFault(): void {
    const client = this.clients[this.random.below(this.clients.length)];
    assert(client !== undefined, "there is always a client");
    const { faults } = client.store;
    const { random } = this;
    switch (random.below(7)) {
      case 0: {
        client.process.pause();
        this.world.timeline.at(this.world.timeline.now + random.between(10, 3 * TTL_MS), () => client.process.resume());
        break;
      }
      case 1:
        faults.nextWrites("lost", "applied");
        break;
      case 2:
        faults.nextWrites({ lateMs: random.between(0, 2 * TTL_MS) });
        break;
      case 3:
        faults.refuse(random.between(10, 2 * TTL_MS));
        break;
      case 4:
        faults.cutWatches();
        break;
      case 5:
        if (this.world.server.keyspace.compactRevision < this.world.server.keyspace.revision)
          this.world.server.compact();
        break;
      default:
        if (!random.bernoulli(0.3)) break;
        client.process.kill();
        this.clients = this.clients.filter((other) => other !== client);
        this.startClient();
    }
  }
}

const RECIPES = ["mutex", "read", "write", "semaphore", "election", "group", "counter", "reused counter"];

/**
 * Runs one simulation.
 * @throws Error if a guarantee is violated or a recipe fails with an unexpected error
 */
export async function runSwarm(seed: number): Promise<SwarmResult> {
  const swarm = new Swarm(seed);
  const { world, random } = swarm;
  const { timeline } = world;
  let highestGuarded = 0;
  const guard = {
    key: "guarded",
    rangeEnd: "",
    startRevision: 0,
    prevKv: false,
    noPut: false,
    noDelete: false,
  };
  world.server.hub.watch(guard, {
    events: (_watcher, events) => {
      for (const { kv } of events) {
        if (Number(kv.value) < highestGuarded) {
          swarm.violation ??= new Violation(`a guarded write with ${kv.value} came after one with ${highestGuarded}`);
        }
        highestGuarded = Number(kv.value);
      }
      return true;
    },
    compacted: () => undefined,
  });
  const check = (): void => {
    if (swarm.violation !== null)
      throw new Error(`seed ${seed}: ${swarm.violation.message}`, { cause: swarm.violation });
  };
  for (let n = 0; n < CLIENTS; n++) swarm.startClient();
  while (timeline.now < FAULTS_MS) {
    await timeline.run(random.between(10, 1_000), () => swarm.violation !== null);
    check();
    swarm.injectFault();
  }
  swarm.faultsStopped = true;
  const madeProgress = await timeline.run(RECOVERY_MS, () => swarm.violation !== null || swarm.allMadeProgress());
  check();
  assert(
    madeProgress,
    `seed ${seed}: a client made no progress after the faults stopped: ${[...swarm.progress].join(", ")}`,
  );
  swarm.stopping = true;
  // Let the holders release, and the leases of killed clients expire.
  await timeline.run(30_000);
  check();
  const left = ["lock/", "rw/", "semaphore/s//line/", "election/", "group/"].flatMap((prefix) => world.keys(prefix));
  assert(left.length === 0, `seed ${seed}: left behind: ${left.join(", ")}`);
  const sum = await world.runUntil(new Counter(world.join().source, "c").get());
  checkSum(seed, sum, swarm.addOutcomes);
  const { mutex, readWrite, semaphore, election, group, addOutcomes } = swarm;
  return {
    seed,
    grants: Object.fromEntries(
      [mutex, readWrite, semaphore, election, group].map(({ name, grants }) => [name, grants]),
    ),
    adds: {
      acknowledged: addOutcomes.filter((outcome) => outcome === "acknowledged").length,
      unknown: addOutcomes.filter((outcome) => outcome !== "acknowledged").length,
    },
    events: timeline.events,
    revision: world.server.keyspace.revision,
  };
}

/** Checks that each acknowledged addition was applied exactly once, and every other addition at most once. */
function checkSum(seed: number, sum: bigint, addOutcomes: readonly AddOutcome[]): void {
  let rest = sum;
  for (const [index, outcome] of addOutcomes.entries()) {
    const times = rest % BASE;
    rest /= BASE;
    assert(
      times === 1n || (times === 0n && outcome !== "acknowledged"),
      `seed ${seed}: addition ${index} (${outcome}) was applied ${times} times`,
    );
  }
  assert(rest === 0n, `seed ${seed}: the counter has ${rest} more than was added`);
}
