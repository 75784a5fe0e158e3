/** Tests queues that are long enough for contenders to share listings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import type zookeeper from "node-zookeeper-client";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { acquire, EXCLUSIVE, LIMIT } from "../conformance/steps.ts";
import { LONG_TIMEOUTS, type ZooKeeperServer } from "./server.ts";

const COUNT = 200;
/** A listing of `COUNT` znodes has about 12,000 bytes. */
const MAX_BYTES_EACH = 4_000;

export function longQueues(context: () => { server: ZooKeeperServer; admin: zookeeper.Client }): void {
  /** Runs `work` with two clients, and checks what they download for each contender. */
  const measured = (title: string, work: (clients, name: string) => Promise<unknown>): void =>
    void test(title, async (t) => {
      using proxy = await FaultProxy.start(context().server.port);
      const url = `zookeeper://127.0.0.1:${proxy.port}`;
      await using a = await connect(url, LONG_TIMEOUTS);
      await using b = await connect(url, LONG_TIMEOUTS);
      await work([a, b], title);
      const bytesEach = Math.round(proxy.responseBytes / COUNT);
      t.diagnostic(`${bytesEach} bytes each`);
      assert.ok(bytesEach < MAX_BYTES_EACH, `${bytesEach} bytes each`);
    });

  for (const kind of EXCLUSIVE) {
    measured(`${kind}: interleaved waiters are served in order, with constant traffic each`, async (clients, name) => {
      const first = await acquire(clients[0], kind, name);
      const observing = (async () => {
        if (kind !== "election") return;
        for await (const leader of clients[1].election(name).observe()) if (leader === null) break;
      })();
      const order: number[] = [];
      const waiters: Promise<void>[] = [];
      for (let index = 0; index < COUNT; index++) {
        const q = clients[index % 2];
        waiters.push(acquire(q, kind, name).then((hold) => (order.push(index), hold.release(LIMIT))));
        // The server responds in order, so the waiter has joined the queue once this returns.
        await q.counter("unused").get(LIMIT);
      }
      assert.deepEqual(order, []);
      await first.release(LIMIT);
      await Promise.all([...waiters, observing]);
      assert.deepEqual(order, [...waiters.keys()]);
    });
  }

  measured("waiters that time out learn the holder, with constant traffic each", async ([a, b], name) => {
    await a.lock(name, { label: "first" }).acquire(LIMIT);
    const errors = await Promise.all(
      Array.from({ length: COUNT }, (_, index) =>
        b
          .lock(name)
          .acquire({ timeoutMs: 1_000 + 5 * index })
          .then(assert.fail, (error) => error),
      ),
    );
    assert.ok(errors.every(({ code }) => code === "TIMEOUT"));
    assert.ok(errors.some(({ message }) => message.includes("first")));
  });

  measured("readers wait for a writer and then share the lock, with constant traffic each", async ([a, b], name) => {
    const writer = await a.readWriteLock(name).write.acquire(LIMIT);
    const read = () => b.readWriteLock(name).read.acquire(LIMIT);
    const waiting = Promise.all(Array.from({ length: COUNT / 2 }, read));
    assert.equal(await b.readWriteLock(name).read.tryAcquire(LIMIT), null);
    await writer.release(LIMIT);
    await waiting;
    for (let index = 0; index < COUNT / 2; index++) await read();
    await assert.rejects(a.readWriteLock(name).write.acquire({ timeoutMs: 0 }), { code: "TIMEOUT" });
    // The second client has not seen this writer in any listing.
    a.readWriteLock(name)
      .write.acquire()
      .catch(() => undefined);
    await a.counter("unused").get(LIMIT);
    assert.equal(await b.readWriteLock(name).read.tryAcquire(LIMIT), null);
  });

  measured("a large semaphore is filled exactly, with constant traffic for each permit", async ([a, b], name) => {
    const [ours, theirs] = [a, b].map((q) => q.semaphore(name, { permits: COUNT }));
    await theirs.acquire(LIMIT);
    await Promise.all(Array.from({ length: COUNT - 1 }, () => ours.acquire(LIMIT)));
    assert.equal(await ours.tryAcquire(LIMIT), null);
    await assert.rejects(a.semaphore(name, { permits: COUNT + 1 }).acquire(LIMIT), { code: "MISMATCH" });
  });

  for (const isDisconnected of [false, true]) {
    const when = `when a lock's path is recreated${isDisconnected ? " during a disconnection" : ""}`;
    test(`${when}, its waiters are evicted and the new holder is respected`, async () => {
      const { server, admin } = context();
      using proxy = await FaultProxy.start(server.port);
      await using q = await connect(`zookeeper://127.0.0.1:${proxy.port}`, LONG_TIMEOUTS);
      const name = `recreated-${isDisconnected}`;
      const path = `/${name}`;
      const { read, write } = q.readWriteLock(name);
      await write.acquire(LIMIT);
      const waiters = Array.from({ length: 40 }, () => q.readWriteLock(name).write.acquire(LIMIT));
      void Promise.allSettled(waiters);
      const listAll = async (): Promise<string[]> => {
        const children = await promisify(admin.getChildren.bind(admin))(path);
        assert.equal(children.length, 1 + waiters.length);
        return children;
      };
      const replace = admin.transaction();
      for (const child of await eventually("all waiters have joined", listAll, { withinMs: 15_000 })) {
        replace.remove(`${path}/${child}`);
      }
      // The client must have the responses too: a waiter that never learns of its znode joins the new queue.
      await q.counter("unused").get(LIMIT);
      replace.remove(path).create(path).create(`${path}/x-__WRIT__0000000000`);
      if (isDisconnected) proxy.killSilently();
      await promisify(replace.commit.bind(replace))();
      if (isDisconnected) proxy.disconnect();
      assert.equal(await read.tryAcquire(LIMIT), null);
      for (const waiter of waiters) await assert.rejects(waiter, { code: "EVICTED" });
    });
  }

  test("readers and writers of several clients exclude each other while waiters give up", async () => {
    const clients = await Promise.all([1, 2, 3].map(() => connect(context().server.url, LONG_TIMEOUTS)));
    const holders = { read: 0, write: 0 };
    const work = async (worker: number): Promise<void> => {
      for (let round = 0; round < 5; round++) {
        const side = (worker + round) % 4 === 0 ? "write" : "read";
        const impatient = (worker + round) % 7 === 0;
        const use = async (): Promise<void> => {
          holders[side]++;
          assert.ok(holders.write === 0 || holders.read + holders.write === 1, JSON.stringify(holders));
          await delay(1);
          holders[side]--;
        };
        await clients[worker % 3]
          .readWriteLock("mixed")
          [side].run(use, impatient ? { timeoutMs: 5 + worker } : LIMIT)
          .catch((error) => assert.ok(impatient && error.code === "TIMEOUT", error));
      }
    };
    try {
      await Promise.all(Array.from({ length: 90 }, (_, worker) => work(worker)));
    } finally {
      await Promise.all(clients.map((q) => q.close()));
    }
  });
}
