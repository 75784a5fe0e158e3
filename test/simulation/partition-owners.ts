/**
 * A seeded run of `q.partitions()`: processes write under their locks while faults occur, and must then settle. After
 * that, one process crashes in a loop and one has failing handlers, while the others must keep their shares.
 */
import assert from "node:assert/strict";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { readOwnership } from "../../src/client/coordination/partitions/ownership.ts";
import { prefixRange } from "../../src/client/kv/requests.ts";
import { nullLogger } from "../../src/shared/node/logger.ts";
import { testCluster } from "../../src/testkit/index.ts";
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
    /** As on a member, no lease expires during an outage. */
    outage(clients, ms, leases) {
      for (const { store } of clients) store.faults.refuse(ms);
      const renew = () => leases.map((id) => world.server.renew(id));
      for (let at = ms; at > 0; at -= 500) world.server.clock.after(at, renew);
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

  /** @param released the exports of the latest release, which then runs about half of the processes */
  constructor(world, random, released) {
    const size = 2 + random.below(3);
    const minMembers = 1 + random.below(size);
    Object.assign(this, { world, random, released, size, minMembers, count: random.pick([2, 7, 12, 20]) });
  }

  /** A process that replaces another passes its `instanceId`. */
  async join({ instanceId, isBroken = false, isOld = this.released !== undefined && this.random.below(2) === 0 } = {}) {
    const { q, process } = await this.world.connect();
    const value = `p${this.started++}`;
    instanceId ??= this.random.pick([value, value, undefined]);
    const client = isOld ? new this.released.Quorate(q.store, CLIENT) : q;
    const owner = { q, client, process, value, instanceId, isBroken, stop: new AbortController() };
    const options = {
      value,
      signal: owner.stop.signal,
      handOverMs: HAND_OVER_MS,
      instanceId,
      minMembers: this.minMembers,
    };
    void client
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
    const write = () => void owner.client.guard(hold).put(`state/${partition}`, `${index}`).catch(ignore);
    const sleep = (ms) => new Promise((resolve) => void owner.q.store.clock.after(ms, resolve));
    const kind = this.hasFaults ? random.pick(["saves", "saves", "throws", "returns", "overruns"]) : "saves";
    write();
    if (kind === "throws" || owner.isBroken) throw new Error("injected by the test");
    if (kind === "returns" || owner.isRepaired) return;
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
    const leaving = this.take();
    if (fault === "kill") this.kill(leaving);
    else leaving.stop.abort();
    await this.join({ instanceId: leaving.instanceId });
    await world.advance(random.below(random.pick([30, 400])));
    const ms = random.below(2 * TTL_MS);
    const clients = this.live.map(({ q }) => q);
    const faults = {
      kill: ignore,
      disconnect: () => world.disconnect(victim.q, ms),
      outage: () => world.outage(clients, ms, [...new Set(this.runs.map(({ hold }) => hold.session.id))]),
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

  /** Starts the processes one by one. */
  async coldStart() {
    while (this.live.length < this.size) {
      if (this.live.length < this.minMembers)
        assert.deepEqual(this.runs, [], "no partition is assigned before minMembers have joined");
      await this.join();
      await this.world.advance(this.random.pick([0, 150]));
    }
    await this.world.advance(500);
    assert.ok(this.runs.length > 0, "partitions are assigned once minMembers have joined");
  }

  /** Passes time, and asserts that the live processes lose no more than one further process would take from them. */
  async assertSharesKept(ms) {
    const share = Math.floor(this.count / (this.live.length + 1));
    for (let left = ms; left > 0; left -= 100) {
      await this.world.advance(Math.min(left, 100));
      const serving = this.runs.filter(({ signal }) => !signal.aborted);
      for (const owner of this.live) {
        const { length } = serving.filter((run) => run.owner === owner);
        assert.ok(length >= share, `${owner.value} serves ${length} partitions, and its share is ${share}`);
      }
    }
  }

  async crashLoop(store) {
    const maxUptimeMs = this.random.pick([300, 1_000, TTL_MS]);
    for (let left = 2 * TTL_MS; left > 0;) {
      await this.join({ instanceId: "faulty", isOld: false });
      const [faulty, uptimeMs] = [this.live.pop(), 100 + this.random.below(maxUptimeMs)];
      await this.assertSharesKept(uptimeMs);
      const { members } = await this.world.play(readOwnership(store, "rooms", {}));
      assert.ok(members <= this.live.length + 1, "the instance has at most one member");
      this.kill(faulty);
      left -= uptimeMs;
    }
    await this.assertSharesKept(1.5 * TTL_MS);
  }

  /** The failing partitions are reported and stay with their process, until it recovers, stops or dies. */
  async failHandlers(store) {
    const { world, random } = this;
    const failing = async () => [...(await world.play(readOwnership(store, "rooms", {}))).failures.keys()];
    await this.join({ isBroken: true, isOld: false });
    const broken = this.live.pop();
    await this.assertSharesKept(8_500);
    const holds = new Map(this.runs.filter(({ owner }) => owner === broken).map((run) => [run.hold, run.partition]));
    assert.ok([...holds.keys()].every(({ held }) => held));
    assert.equal(holds.size, Math.floor(this.count / (this.live.length + 1)));
    assert.deepEqual(new Set(await failing()), new Set(holds.values()));
    const end = random.pick(["recovery", "stop", "kill"]);
    if (end === "recovery") Object.assign(broken, { isBroken: false, isRepaired: true });
    else if (end === "stop") broken.stop.abort();
    else this.kill(broken);
    await this.assertSharesKept({ recovery: 14_000, stop: TTL_MS / 2, kill: 1.5 * TTL_MS }[end]);
    assert.deepEqual(await failing(), [], `nothing is failing after a ${end}`);
    if (end === "recovery") this.live.push(broken);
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
    await this.coldStart();
    const faults = ["kill", "pause", "disconnect", "outage", "loseResponses", "loseResponses"];
    while (faults.length > 0) await this.disturb(faults.splice(random.below(faults.length), 1)[0]);

    this.hasFaults = false;
    await world.advance(5 * TTL_MS);
    await this.assertSettled(rooms);
    // A partition that was failing is reported as recovered, with one more write.
    const { failures } = await world.play(readOwnership(q.store, "rooms", {}));
    if (failures.size > 0) await world.advance(32_000);
    const before = [runs.length, world.revision()];
    await world.advance(TTL_MS);
    assert.deepEqual([runs.length, world.revision()], before, "nothing moves once the faults have stopped");

    // In a rolling restart, each step settles before a session could expire, and moves only one process's share.
    for (let left = this.live.length; left > 0; left--) {
      const leaving = this.live.shift();
      const share = runs.filter(({ owner, signal }) => owner === leaving && !signal.aborted).length;
      await this.assertMoves(rooms, share, () => leaving.stop.abort());
      const restart = () => this.join({ instanceId: leaving.instanceId });
      await this.assertMoves(rooms, Math.floor(this.count / (this.live.length + 1)), restart);
    }
    await this.crashLoop(q.store);
    await this.assertSettled(rooms);
    await this.failHandlers(q.store);
    await this.assertSettled(rooms);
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

export async function simulateOwners(createWorld, seed, released) {
  const random = seeded(seed);
  const world = await createWorld(random);
  try {
    await new Simulation(world, random, released).run();
  } finally {
    await world.close();
  }
}
