/** Counts followers and collected items on a simulated cluster. Each kind of fault strikes each kind of their writes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noSpaceOf } from "../../src/client/connection/no-space.ts";
import { outcomeUnknown } from "../../src/client/session/errors.ts";
import { footprintOf } from "../../src/client/session/write-footprint.ts";
import { SeededRandom } from "../../src/server/consensus/random.ts";
import { resolveOptions } from "../../src/testkit/options.ts";
import { TestCluster } from "../../src/testkit/test-cluster.ts";

const QUOTA_BYTES = 1_000_000;
const MAX_ITEMS = 7;
const debounce = { key: "user", windowMs: 700, maxWaitMs: 1_500, collect: { maxItems: MAX_ITEMS } };
const never = () => new Promise(() => undefined);

/** A write is of the first kind whose prefix one of its keys has. */
const WRITES = { follower: "task/alert//t/", ending: "task/job//ended/", items: "task/digest//debounce/" };

/** Each stands in for `send`, which makes the write. */
const FAULTS = {
  "a lost request": () => Promise.reject(outcomeUnknown("the write", null)),
  async "a lost response"({ send }) {
    await send();
    throw outcomeUnknown("the write", null);
  },
  async "a crash of the client"({ send, cluster, q, crashed }) {
    await send();
    crashed.add(q);
    cluster.program(q).kill();
    await never();
  },
  "a power loss of the leader"({ send, cluster, q, random }) {
    q.store.clock.after(random.below(4), () => cluster.leader?.powerOff());
    return send();
  },
  async "a full store"({ send, admin, refusals }) {
    const fill = (n: number) =>
      admin.kv.put(`padding/${n}`, "x".repeat(20_000)).then(
        () => true,
        () => false,
      );
    for (let n = 0; await fill(n); n++);
    // The alarm makes all members refuse smaller writes too.
    await new Promise((resolve) => admin.store.clock.after(100, resolve));
    return await send().catch((error) => {
      refusals.push(noSpaceOf(error)?.code ?? error);
      throw error;
    });
  },
};

async function run(seed: number): Promise<void> {
  await using cluster = new TestCluster({ ...resolveOptions({ seed, clock: "manual" }), quotaBytes: QUOTA_BYTES });
  await cluster.ready();
  const admin = await cluster.connect();
  const world = { cluster, admin, random: new SeededRandom(seed), crashed: new Set(), refusals: [] };
  let armed: { write: string; fault: string } | undefined;
  const connect = async () => {
    const q = await cluster.connect({ sessionTtlMs: 3_000 });
    const txn = q.store.txn.bind(q.store);
    q.store.txn = (request, options) => {
      const send = () => txn(request, options);
      const { keys } = footprintOf(request);
      const write = Object.keys(WRITES).find((kind) => keys.some((key) => key.startsWith(WRITES[kind])));
      if (write === undefined) return send();
      const background = armed === undefined && world.random.bernoulli(0.1) ? "a lost response" : undefined;
      const fault = write === armed?.write ? armed.fault : background;
      if (write === armed?.write) armed = undefined;
      return fault === undefined ? send() : FAULTS[fault]({ ...world, q, send });
    };
    return q;
  };
  const startWorker = async () => {
    const q = await connect();
    const options = { attempts: 1, whenEnded: { failed: "alert", cancelled: "alert" } };
    q.tasks
      .define("job", () => Promise.reject(new Error("refused")), options)
      .start({ concurrency: 4 })
      .on("failed", () => {});
    return q;
  };
  const producers = [await connect(), await connect()];
  const workers = [await startWorker(), await startWorker()];
  await cluster.advance(1_000);

  /** An item of a producer that has crashed has none. */
  const outcomes = new Map<string, string | undefined>();
  const submit = ({ tasks }, item: string, isCancelled: boolean): void => {
    outcomes.set(item, undefined);
    tasks
      .type("digest")
      .submit([item], { debounce, timeoutMs: 3_000 })
      .then(
        () => outcomes.set(item, "accepted"),
        ({ code }) => outcomes.set(item, code),
      );
    tasks
      .type("job")
      .submit(null, { id: item, delayMs: isCancelled ? 3_600_000 : 0 })
      .then((handle) => isCancelled && handle.cancel())
      .catch(() => undefined);
  };
  for (const write of Object.keys(WRITES)) {
    for (const fault of Object.keys(FAULTS)) {
      armed = { write, fault };
      for (let wave = 0; wave < 2; wave++) {
        for (const [at, q] of producers.entries()) {
          if (world.crashed.has(q)) continue;
          for (let n = 0; n < 2; n++) submit(q, `${at}:${String(outcomes.size).padStart(3, "0")}`, n === 1);
        }
        await cluster.advance(world.random.below(200));
      }
      await cluster.advance(4_000);
      assert.equal(armed, undefined, `${fault} has not struck a write of the kind ${write}`);
      for (const member of cluster.members) if (!member.up) await member.restart();
      await cluster.play(admin.kv.delete({ prefix: "padding/" }));
      for (const [at, q] of producers.entries()) if (world.crashed.has(q)) producers[at] = await connect();
      for (const [at, q] of workers.entries()) if (world.crashed.has(q)) workers[at] = await startWorker();
      await cluster.advance(3_000);
    }
  }
  await cluster.advance(30_000);
  assert.deepEqual(world.refusals, ["NO_SPACE", "NO_SPACE", "NO_SPACE"]);
  await cluster.play(checkCounts(admin, outcomes));
}

async function checkCounts({ tasks, kv }, outcomes: ReadonlyMap<string, string | undefined>): Promise<void> {
  /** In the order in which the tasks were created. */
  const inputsOf = async (type: string) => {
    const prefix = `task/${type}//t/`;
    const records = await Array.fromAsync(kv.range({ prefix }));
    const ids = records.sort((a, b) => a.createRevision - b.createRevision).map(({ key }) => key.slice(prefix.length));
    const statusOf = (id) => tasks.type(type).handle(decodeURIComponent(id)).status({ details: true });
    return (await Promise.all(ids.map(statusOf))).map(({ input }) => input);
  };
  const ended = await Array.fromAsync(tasks.type("job").list({ state: ["failed", "cancelled"] }));
  const texts = (list) => list.map(({ id, state }) => `${id} ${state}`).sort();
  assert.deepEqual(texts(await inputsOf("alert")), texts(ended));

  const digests = await inputsOf("digest");
  const items = digests.flat();
  for (const [item, outcome = "OUTCOME_UNKNOWN"] of outcomes) {
    const allowed = { accepted: [1], OUTCOME_UNKNOWN: [0, 1] }[outcome] ?? [0];
    assert.ok(allowed.includes(items.filter((each) => each === item).length), `${item}: ${outcome}`);
  }
  const accepted = items.filter((item) => outcomes.get(item) === "accepted");
  for (const own of Object.values(Object.groupBy(accepted, (item) => item[0]))) assert.deepEqual(own, own.toSorted());
  assert.equal(Math.max(...digests.map(({ length }) => length)), MAX_ITEMS);
  assert.ok(Math.min(ended.length, accepted.length) > outcomes.size / 2, `${ended.length} and ${accepted.length}`);
}

for (const seed of [1, 2])
  test(`seed ${seed}: each ending has one follower, and each accepted item is in one task`, () => run(seed));
