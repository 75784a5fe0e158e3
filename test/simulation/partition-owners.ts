/** A seeded run of `q.partitions()`: processes write under their locks while faults occur, and must then settle. */
import assert from "node:assert/strict";
import { Quorate } from "../../src/client/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange } from "../../src/client/kv/requests.ts";
import { nullLogger } from "../../src/shared/node/logger.ts";
import { testCluster } from "../../src/simulator/testkit/index.ts";
import { seeded } from "../support/seeded.ts";

const TTL_MS = 3_000;
const HAND_OVER_MS = 800;
const CLIENT = { sessionTtlMs: TTL_MS, logger: nullLogger };
const ignore = () => undefined;

/** One keyspace without consensus. A fault may return the function that ends it. */
export function inMemory(random) {
  const world = new MemoryWorld(random.seed);
  const unknownOutcome = () => random.pick(["lost", "applied", { lateMs: random.below(2 * TTL_MS) }]);
  return {
    advance: (ms) => world.advance(ms),
    play: (promise) => world.runUntil(promise),
    revision: () => world.server.keyspace.revision,
    connect() {
      const { store, process } = world.client();
      store.faults.latencyMs = () => 1 + random.below(20);
      return { q: new Quorate(store, CLIENT), process };
    },
    disconnect: ({ store }, ms) => store.faults.refuse(ms),
    outage(clients, ms) {
      for (const { store } of clients) store.faults.refuse(ms);
    },
    loseResponses({ store }) {
      store.faults.nextWrites(...Array.from({ length: 4 }, unknownOutcome));
      store.faults.cutWatches();
    },
    close: ignore,
  };
}

/** Three complete members on the simulated network. */
export async function onCluster(random) {
  const cluster = await testCluster({ clock: "manual", seed: random.seed });
  return {
    advance: (ms) => cluster.advance(ms),
    play: (promise) => cluster.play(promise),
    revision: () => cluster.revision,
    async connect() {
      const q = await cluster.connect(CLIENT);
      return { q, process: cluster.program(q) };
    },
    disconnect(q) {
      cluster.isolate(q);
      return () => cluster.heal();
    },
    outage() {
      for (const member of cluster.members) cluster.isolate(member);
      return () => cluster.heal();
    },
    loseResponses() {
      const member = cluster.leader ?? cluster.member(0);
      member.crash();
      return () => member.restart();
    },
    close: () => cluster.close(),
  };
}

class Simulation {
  /** The processes that have been neither stopped nor killed. */
  live = [];
  /** Each start of a handler, in order. */
  runs = [];
  /** `own()` would catch a failed assertion in a handler. */
  violations = [];
  hasFaults = true;
  started = 0;

  constructor(world, random) {
    Object.assign(this, { world, random, count: random.pick([2, 7, 12]) });
  }

  async join() {
    const owner = { ...(await this.world.connect()), value: `p${this.started++}`, stop: new AbortController() };
    const options = { value: owner.value, signal: owner.stop.signal, handOverMs: HAND_OVER_MS };
    void owner.q
      .partitions("rooms", { count: this.count })
      .own((owned) => this.serve(owner, owned), options)
      .catch((error) => this.violations.push(`own() rejected with ${error.stack}`))
      .then(() => this.kill(owner));
    this.live.push(owner);
  }

  take() {
    return this.live.splice(this.random.below(this.live.length), 1)[0];
  }

  kill(owner) {
    owner.isDead = true;
    owner.process.kill();
  }

  async serve(owner, { partition, hold, signal }) {
    const { random, runs, violations } = this;
    const former = runs.findLast((run) => run.partition === partition && run.hold !== hold);
    if (former?.hold.fence >= hold.fence) violations.push(`the fence of ${partition} did not rise`);
    if (former && !former.owner.isDead && !former.owner.isPaused && (former.hold.held || !former.signal.aborted))
      violations.push(`${partition} has two owners`);
    const index = runs.push({ owner, partition, hold, signal, revision: this.world.revision() }) - 1;
    const write = () => void owner.q.guard(hold).put(`state/${partition}`, `${index}`).catch(ignore);
    const sleep = (ms) => new Promise((resolve) => void owner.q.store.clock.after(ms, resolve));
    const kind = this.hasFaults ? random.pick(["saves", "saves", "throws", "returns", "overruns"]) : "saves";
    write();
    if (kind === "throws") throw new Error("injected by the test");
    if (kind === "returns") return;
    const aborted = new Promise((resolve) => signal.addEventListener("abort", resolve));
    while (this.hasFaults && !signal.aborted) await Promise.race([aborted, sleep(random.below(TTL_MS))]).then(write);
    await aborted;
    await sleep(kind === "overruns" ? 10 * TTL_MS : random.below(HAND_OVER_MS / 2));
    if (kind === "saves" && hold.signal.reason?.code === "RELEASED") violations.push(`${partition} could not save`);
    write();
  }

  /** Injects a fault during the restart of a process, so that it meets claims and releases. */
  async disturb(fault) {
    const { world, random } = this;
    const victim = random.pick(this.live);
    if (fault === "kill") this.kill(this.take());
    else this.take().stop.abort();
    await this.join();
    await world.advance(random.below(random.pick([30, 400])));
    const ms = random.below(2 * TTL_MS);
    const clients = this.live.map(({ q }) => q);
    const faults = {
      kill: ignore,
      disconnect: () => world.disconnect(victim.q, ms),
      outage: () => world.outage(clients, ms),
      loseResponses: () => world.loseResponses(random.pick(clients)),
      pause() {
        victim.isPaused = true;
        victim.process.pause();
        return () => {
          victim.process.resume();
          victim.isPaused = false;
        };
      },
    };
    const end = faults[fault]();
    await world.advance(ms);
    await end?.();
  }

  /** Asserts that each partition has one owner, which `ownerOf()` reports, and that the shares are even. */
  async assertSettled(rooms) {
    assert.deepEqual(this.violations, []);
    const running = this.runs.filter(({ owner, signal }) => !owner.isDead && !signal.aborted);
    const partitions = running.map(({ partition }) => partition).sort((a, b) => a - b);
    assert.deepEqual(partitions, [...Array(this.count).keys()], "each partition has one owner");
    assert.ok(!this.live.some(({ isDead }) => isDead), "own() continues until it is stopped");
    const shares = this.live.map((owner) => running.filter((run) => run.owner === owner).length);
    assert.ok(Math.max(...shares) - Math.min(...shares) <= 1, `the shares are ${shares.join()}`);
    for (const key of "abcdef") {
      const { partition, owner, hold } = running.find((run) => run.partition === rooms.partitionOf(key));
      assert.deepEqual(await rooms.ownerOf(key), { partition, value: owner.value, fence: hold.fence });
    }
  }

  /** Reads the store's history, which also has the writes whose responses were lost. */
  async assertFenced({ kv, store }) {
    await kv.put("state/end", "end");
    const request = { ...prefixRange("state/"), startRevision: 1, prevKv: false, without: [], progress: false };
    const writes = [];
    for await (const { events } of store.watch(request)) {
      writes.push(...events.map((event) => event.kv));
      if (writes.at(-1)?.value === "end") break;
    }
    assert.ok(writes.length > this.count);
    for (const { value, modRevision } of writes.slice(0, -1)) {
      const [{ partition, hold }, ...later] = this.runs.slice(Number(value));
      const successor = later.find((run) => run.partition === partition && run.hold !== hold);
      assert.ok(modRevision <= (successor?.revision ?? Infinity), `a former owner of ${partition} wrote`);
    }
  }

  async run() {
    const { world, random, runs } = this;
    const { q } = await world.connect();
    const rooms = q.partitions("rooms", { count: this.count });
    await world.play(rooms.ownerOf("a"));
    for (let left = 2 + random.below(3); left > 0; left--) await this.join();
    await world.advance(500);
    const faults = ["kill", "pause", "disconnect", "outage", "loseResponses", "loseResponses"];
    while (faults.length > 0) await this.disturb(faults.splice(random.below(faults.length), 1)[0]);

    this.hasFaults = false;
    await world.advance(5 * TTL_MS);
    await this.assertSettled(rooms);
    const before = [runs.length, world.revision()];
    await world.advance(TTL_MS);
    assert.deepEqual([runs.length, world.revision()], before, "nothing moves once the faults have stopped");

    // In a rolling restart, each step settles before a session could expire, and moves only one process's share.
    for (let left = this.live.length; left > 0; left--) {
      const leaving = this.live.shift();
      const share = runs.filter(({ owner, signal }) => owner === leaving && !signal.aborted).length;
      await this.assertMoves(rooms, share, () => leaving.stop.abort());
      await this.assertMoves(rooms, Math.floor(this.count / (this.live.length + 1)), () => this.join());
    }
    await world.play(this.assertFenced(q));
  }

  async assertMoves(rooms, moves, change) {
    const before = this.runs.length;
    await change();
    await this.world.advance(TTL_MS / 2);
    await this.assertSettled(rooms);
    assert.equal(this.runs.length - before, moves, "only the necessary partitions move");
  }
}

export async function simulateOwners(createWorld, seed) {
  const random = seeded(seed);
  const world = await createWorld(random);
  try {
    await new Simulation(world, random).run();
  } finally {
    await world.close();
  }
}
