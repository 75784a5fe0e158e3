/** Counts followers and collected items on a simulated cluster, under crashes, lost responses and a full store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { outcomeUnknown } from "../../src/client/session/errors.ts";
import { SeededRandom } from "../../src/server/consensus/random.ts";
import { etcdErrors } from "../../src/shared/wire/etcd-errors.ts";
import { testCluster } from "../../src/testkit/index.ts";

const ROUNDS = 12;
const hasPut = ({ success, failure }) =>
  [...success, ...failure].some(({ type, request }) => type === "put" || (type === "txn" && hasPut(request)));

async function run(seed: number): Promise<void> {
  await using cluster = await testCluster({ members: 3, seed });
  const random = new SeededRandom(seed);
  const faults = { isFull: false, lostShare: 0, refused: 0, lost: 0 };
  const connect = async () => {
    const q = await cluster.connect({ sessionTtlMs: 3_000 });
    const txn = q.store.txn.bind(q.store);
    q.store.txn = async (request, options) => {
      if (!hasPut(request)) return await txn(request, options);
      if (faults.isFull) {
        await txn({ compare: [], success: [], failure: [] }, options);
        faults.refused++;
        throw etcdErrors.noSpace();
      }
      const response = await txn(request, options);
      if (!random.bernoulli(faults.lostShare)) return response;
      faults.lost++;
      throw outcomeUnknown("the write", null);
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
  const [producers, workers] = [
    [await connect(), await connect()],
    [await startWorker(), await startWorker()],
  ];
  await cluster.advance(1_000);

  const outcomes = new Map<string, string>();
  const calls: Promise<unknown>[] = [];
  const debounce = { key: "user", windowMs: 700, maxWaitMs: 1_500, collect: { maxItems: 7 } };
  for (let round = 0; round < ROUNDS; round++) {
    Object.assign(faults, { lostShare: 0.1 });
    for (const [at, q] of producers.entries()) {
      for (let n = 0; n < 4; n++) {
        const item = `${at}:${String(round * 4 + n).padStart(3, "0")}`;
        const collecting = q.tasks.type("digest").submit([item], { debounce, timeoutMs: 5_000 });
        const ending = q.tasks.type("job").submit(null, { id: item, delayMs: n % 2 === 0 ? 0 : 3_600_000 });
        calls.push(
          collecting
            .then(
              () => "accepted",
              ({ code }) => code,
            )
            .then((outcome) => outcomes.set(item, outcome)),
          ending.then((handle) => n % 2 === 1 && handle.cancel()).catch(() => undefined),
        );
      }
    }
    await cluster.advance(random.below(20));
    const member = cluster.member(random.below(3));
    if (round % 3 === 0) member.crash();
    if (round % 3 === 1) cluster.program(workers.shift()).kill();
    faults.isFull = round % 3 === 2;
    await cluster.advance(1_000);
    Object.assign(faults, { isFull: false, lostShare: 0 });
    if (round % 3 === 0) await member.restart();
    if (round % 3 === 1) workers.push(await startWorker());
  }
  await cluster.advance(40_000);
  await Promise.all(calls);

  const { tasks } = await connect();
  const inputsOf = async (name: string) => {
    const all = await Array.fromAsync(tasks.type(name).list());
    return await Promise.all(
      all.map(async ({ id }) => (await tasks.type(name).handle(id).status({ details: true })).input),
    );
  };
  const ended = await Array.fromAsync(tasks.type("job").list({ state: ["failed", "cancelled"] }));
  const texts = (list) => list.map(({ id, state }) => `${id} ${state}`).sort();
  assert.deepEqual(texts(await inputsOf("alert")), texts(ended));
  const digests = await inputsOf("digest");
  const items = digests.flat();
  for (const [item, outcome] of outcomes) {
    const allowed = { accepted: [1], OUTCOME_UNKNOWN: [0, 1] }[outcome] ?? [0];
    assert.ok(allowed.includes(items.filter((each) => each === item).length), `${item}: ${outcome}`);
  }
  for (const digest of digests) {
    for (const own of Object.values(Object.groupBy(digest, (item) => item[0]))) assert.deepEqual(own, own.toSorted());
    assert.ok(digest.length <= 7);
  }
  const reached = [ended.length > 40, items.length > 2 * digests.length, faults.refused > 0, faults.lost > 0];
  assert.deepEqual(reached, [true, true, true, true]);
}

for (const seed of [1, 2])
  test(`seed ${seed}: each ending has one follower, and each accepted item is in one task`, () => run(seed));
