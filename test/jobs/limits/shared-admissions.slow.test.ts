/** Admissions, rate-limited starts and releases of different tasks share commits, and their limits stay exact. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { OperationContext } from "../../../src/client/context/operation-context.ts";
import { comparison, prefixEnd, putOp } from "../../../src/client/kv/requests.ts";
import { outcomeUnknown } from "../../../src/client/session/errors.ts";
import { commitShared } from "../../../src/work/storage/shared-commits.ts";
import { addClient, type TestClient } from "../program.ts";

const range = (length: number) => Array.from({ length }, (_, n) => n);
const revisionOf = async ({ store }: TestClient) =>
  (await store.txn({ compare: [], success: [], failure: [] })).header.revision;
const rate = { limit: 2, windowMs: 2_000 };

for (const [name, perKey] of Object.entries({
  concurrency: { concurrency: 1 },
  fair: { fair: true },
  rate: { rate },
  "a dependency": undefined,
})) {
  test(`a backlog that waits for ${name} takes few commits and leases`, async () => {
    const world = new MemoryWorld();
    const client = addClient(world);
    const { q, store } = client;
    const grantLease = store.grantLease.bind(store);
    let leases = 0;
    store.grantLease = (...args) => (leases++, grantLease(...args));
    const check = async () => {
      const type = q.tasks.type("job", perKey && { perKey });
      const first = await q.tasks.type("first").submit(null);
      const options = (n: number) => (perKey === undefined ? { after: [first] } : { key: `k${n % 500}` });
      const handles = await type.submitAll(range(1_000).map((input) => ({ input, ...options(input) })));
      const before = await revisionOf(client);
      type.work((n) => n, { concurrency: 64 });
      q.tasks.type("first").work(() => null);
      assert.deepEqual(await Promise.all(handles.map((handle) => handle.result())), range(1_000));
      const commits = (await revisionOf(client)) - before;
      assert.ok(commits <= 150 && leases <= 50, `${commits} commits and ${leases} leases`);
    };
    await world.runUntil(check());
  });
}

/** Every third shared commit loses its response. Half of those are applied at once, and the others after 30 ms. */
function loseResponses({ store, sleep }: TestClient): { count: number } {
  const txn = store.txn.bind(store);
  const lost = { count: 0 };
  let commits = 0;
  store.txn = async (request, options) => {
    const writes = request.success.filter((op) => op.type !== "put" || !op.request.key.includes("//w/"));
    const isShared = writes.length > 1 && writes.every(({ type }) => type === "txn");
    if (!isShared || commits++ % 3 !== 0) return await txn(request, options);
    if (lost.count++ % 2 === 0) await txn(request, options);
    else void sleep(30).then(() => txn(request).catch(() => undefined));
    throw outcomeUnknown("a write", new Error("the response was lost"));
  };
  return lost;
}

for (const perKey of [{ concurrency: 1 }, { concurrency: 1, rate }]) {
  test(`the limits ${JSON.stringify(perKey)} and the order of each key hold after lost responses`, async () => {
    const world = new MemoryWorld();
    const clients = [addClient(world), addClient(world)] as const;
    const lost = clients.map(loseResponses);
    const starts = range(40).map(() => [] as { n: number; at: number; overlaps: boolean }[]);
    const running = new Set<number>();
    const check = async () => {
      const tasks = range(240).map((input) => ({ input, key: `k${input % 40}` }));
      const handles = await clients[0].q.tasks.type("job", { perKey }).submitAll(tasks);
      // Two workers of one client share its commits.
      for (const { q, sleep } of [clients[0], ...clients]) {
        const handler = async (n) => {
          starts[n % 40]?.push({ n, at: clients[0].store.clock.now(), overlaps: running.has(n % 40) });
          running.add(n % 40);
          await sleep(20);
          running.delete(n % 40);
        };
        q.tasks.type("job", { perKey }).work(handler, { concurrency: 32 });
      }
      await Promise.all(handles.map((handle) => handle.result()));
    };
    await world.runUntil(check());
    assert.ok(lost.reduce((sum, { count }) => sum + count, 0) >= 4);
    for (const [key, ofKey] of starts.entries()) {
      assert.deepEqual(
        ofKey.map(({ n, overlaps }) => [n, overlaps]),
        range(6).map((turn) => [key + 40 * turn, false]),
      );
      // Six starts need three windows, of which the second lies wholly between the first start and the last.
      if (perKey.rate) assert.ok(Number(ofKey[5]?.at) - Number(ofKey[0]?.at) >= 0.95 * rate.windowMs);
    }
  });
}

test("a write that compares what an earlier one changes does not share its commit", async () => {
  const world = new MemoryWorld();
  const { store } = addClient(world);
  using ctx = new OperationContext(store.clock);
  const isEmpty = comparison("slots/", { createRevision: 0 }, "=", prefixEnd("slots/"));
  const take = (slot: string) =>
    commitShared(store, { request: { compare: [isEmpty], success: [putOp(`slots/${slot}`, "")], failure: [] } }, ctx);
  const taken = await world.runUntil(Promise.all(["a", "b", "c"].map(take)));
  assert.equal(taken.filter(Boolean).length, 1);
});
