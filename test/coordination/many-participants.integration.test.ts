/** The requests that large caches, semaphores, ranked elections and double barriers use, on each kind of store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putOp } from "../../src/client/kv/requests.ts";
import { connect } from "../../src/index.ts";
import { open } from "../backends/postgres/clients.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { ETCD_TARGETS, missingTarget, type TargetName } from "../support/target.ts";

const PATIENT = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 60_000 };
const WITHIN = { withinMs: 15_000 };
const times = <T>(length: number, create: (at: number) => T): T[] => Array.from({ length }, (_, at) => create(at));

async function twoClients(target: TargetName | "postgres", stack: AsyncDisposableStack) {
  if (target === "postgres") {
    const server = await PostgresServer.start({ settings: { fsync: "off" } });
    stack.defer(() => server.stop());
    const client = async () => stack.use(await open(server.connectionString, { schema: "quorate" }));
    return [await client(), await client()];
  }
  const cluster = await ClusterUnderTest.start({ size: 1, target });
  stack.defer(() => cluster.stop());
  return [stack.use(await connect(cluster.endpoints, PATIENT)), stack.use(await connect(cluster.endpoints, PATIENT))];
}

for (const target of ["quorate", ...ETCD_TARGETS, "postgres"] as const) {
  const skip = target === "postgres" ? missing(POSTGRES) : missingTarget(target);
  test(`many participants on ${target}`, { skip }, async (t) => {
    await using stack = new AsyncDisposableStack();
    const clients = await twoClients(target, stack);
    const [a, b] = clients;

    for (const size of [500, 5_000]) {
      await t.test(`refresh() of ${size} keys sees each change, and needs no scan`, async (t) => {
        for (let from = 0; from < size; from += 100) {
          await a.store.txn({
            compare: [],
            success: times(100, (at) => putOp(`${size}/${from + at}`, "")),
            failure: [],
          });
        }
        await using cache = await b.kv.cache({ prefix: `${size}/` });
        const [reads, scans] = [t.mock.method(b.store, "range").mock, t.mock.method(b.store, "txn").mock];
        for (let n = 0; n < 20; n++) {
          await (n % 2 === 0 ? a.kv.delete(`${size}/${n}`) : a.kv.put(`${size}/${n}`, "new"));
          await a.kv.put("elsewhere", "");
          await cache.refresh();
          assert.equal(cache.get(`${size}/${n}`)?.value, n % 2 === 0 ? undefined : "new");
        }
        assert.equal(reads.callCount(), 20);
        for (const { result } of reads.calls) assert.deepEqual((await result).kvs, []);
        t.diagnostic(`${scans.callCount()} scans`);
        // On a loaded machine, a notification can come too late. Debian's etcd is too old to be asked for one.
        if (target !== "etcd") assert.ok(scans.callCount() < 15, `${scans.callCount()} scans`);
      });
    }

    await t.test("a semaphore is filled to its limit, and its waiters follow", async () => {
      const semaphores = clients.map((q) => q.semaphore("s", { permits: 20 }));
      const large = await semaphores[0].acquire({ permits: 10 });
      const take = async () => (await Promise.all(times(12, (at) => semaphores[at % 2].tryAcquire()))).filter(Boolean);
      const first = await take();
      const hasKeys = (count: number) =>
        eventually(`${count} keys`, async () => assert.equal((await semaphores[0].status()).length, count), WITHIN);
      await hasKeys(11);
      await large.release();
      const second = await take();
      assert.deepEqual([first.length, second.length], [10, 10]);
      await hasKeys(20);
      const waiters = times(30, (at) =>
        semaphores[at % 2].run(
          async ({ fence }) => (await semaphores[0].status()).find((one) => one.fence === fence).holds,
        ),
      );
      await hasKeys(50);
      await first[3].release();
      assert.deepEqual(new Set(await Promise.all(waiters)), new Set([true]));
    });

    await t.test("ranked candidates lead in order", async () => {
      const leader = await a.rankedElection("e").campaign({ number: 100 });
      const order: number[] = [];
      const campaigns = times(25, async (at) => {
        const leadership = await clients[at % 2].rankedElection("e").campaign({ number: (at * 7) % 25 });
        order.push(leadership.number);
        await leadership.resign();
      });
      const haveJoined = async () => assert.equal(await a.kv.count({ prefix: "election/e//candidate/" }), 25);
      await eventually("all have joined", haveJoined, WITHIN);
      await Promise.all([leader.resign(), ...campaigns]);
      assert.deepEqual(
        order,
        times(25, (at) => 24 - at),
      );
    });

    await t.test("a double barrier runs two rounds", async () => {
      let entered = 0;
      const participants = times(40, async (at) => {
        for (let round = 1; round <= 2; round++) {
          const participation = await clients[at % 2].doubleBarrier("b", { parties: 40 }).enter();
          entered++;
          await participation.leave();
          assert.ok(entered >= 40 * round);
        }
      });
      await Promise.all(participants);
    });
  });
}
