/**
 * Tests the key-value API and the coordination recipes. Some of the tests kill the leader. Runs on clusters of each
 * engine, on a real etcd (`QUORATE_TEST_TARGET=etcd`), and on an embedded member (`QUORATE_TEST_TARGET=embedded`). An
 * embedded member cannot be killed separately, so its clients are paused instead.
 */
import assert from "node:assert/strict";
import { hostname } from "node:os";
import { after, before, describe, test } from "node:test";
import type { Quorate } from "../../../src/api/quorate.ts";
import { QuorateError } from "../../../src/errors.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

describe("recipes on a cluster", { skip }, () => {
  let fixture: BehaviourFixture;
  let clients: readonly Quorate[] = [];

  before(async () => {
    fixture = await fixtureFromEnvironment();
    clients = fixture.clients;
  });
  after(() => fixture?.stop());

  const whileLeaderDies = <T>(work: Promise<T>): Promise<T> => fixture.withFault(work);
  const client = (index: number): Quorate => clients[index] as Quorate;

  test("range and count cover a prefix, and concurrent transactions preserve a total", async () => {
    const { kv } = client(0);
    for (let i = 0; i < 25; i++) await kv.put(`page/${String(i).padStart(2, "0")}`, String(i));
    const seen: string[] = [];
    for await (const entry of kv.range({ prefix: "page/" })) seen.push(entry.value);
    assert.deepEqual(
      seen,
      Array.from({ length: 25 }, (_, i) => String(i)),
    );
    assert.equal(await kv.count({ prefix: "page/" }), 25);

    await kv.put("from", "100");
    await kv.put("to", "0");
    // All clients transfer money concurrently. The total must not change.
    await Promise.all(
      clients.map((q) =>
        Promise.all(
          Array.from({ length: 5 }, () =>
            q.kv.transaction(
              async (tx) => {
                const [from, to] = [await tx.get("from"), await tx.get("to")];
                tx.put("from", String(Number(from?.value) - 1));
                tx.put("to", String(Number(to?.value) + 1));
              },
              { timeoutMs: 30_000 },
            ),
          ),
        ),
      ),
    );
    assert.deepEqual([(await kv.get("from"))?.value, (await kv.get("to"))?.value], ["80", "20"]);
  });

  test("a watch delivers every change once and in order while the leader is killed", async () => {
    const { kv } = client(0);
    const first = await kv.put("seen/start", "");
    const received: string[] = [];
    const stop = new AbortController();
    const watching = (async () => {
      for await (const change of client(1).kv.watch(
        { prefix: "seen/" },
        { from: first.revision + 1, signal: stop.signal },
      )) {
        received.push(change.key);
        if (change.key === "seen/end") return;
      }
    })();
    const written: string[] = [];
    const writing = (async () => {
      for (let i = 0; i < 200; i++) {
        const key = `seen/${i}`;
        try {
          await kv.put(key, "", { timeoutMs: 20_000 });
        } catch (error) {
          // A write with an unknown outcome may still be applied after the election, so it is neither retried nor
          // counted as written.
          if (!(error instanceof QuorateError && error.code === "OUTCOME_UNKNOWN")) throw error;
          continue;
        }
        written.push(key);
        await pause(10);
      }
    })();
    await whileLeaderDies(writing);
    const { revision } = await kv.put("seen/end", "", { timeoutMs: 20_000 });
    await watching;
    const stored = [];
    for await (const entry of kv.range({ prefix: "seen/" }, { revision })) stored.push(entry);
    assert.deepEqual(
      ["seen/start", ...received],
      stored.sort((a, b) => a.revision - b.revision).map(({ key }) => key),
    );
    assert.deepEqual(
      received.filter((key) => written.includes(key)),
      written,
    );
    stop.abort();
  });

  test("a lock has one holder at a time, with increasing fencing tokens, while the leader is killed", async () => {
    let holders = 0;
    const fences: bigint[] = [];
    const holding = Promise.all(
      clients.flatMap((q) =>
        Array.from({ length: 5 }, () =>
          q.lock("one").run(
            async (lock) => {
              assert.equal(++holders, 1, "two clients hold the lock");
              fences.push(lock.fence);
              await pause(40);
              holders--;
            },
            { timeoutMs: 60_000 },
          ),
        ),
      ),
    );
    await whileLeaderDies(holding);
    assert.equal(fences.length, 20);
    for (let i = 1; i < fences.length; i++)
      assert.ok((fences[i] as bigint) > (fences[i - 1] as bigint), fences.join(" "));
  });

  test("a guarded write is rejected after the lock has passed to another client", async () => {
    const lock = await client(0).lock("guarded").acquire({ timeoutMs: 10_000 });
    await client(0).guard(lock).put("under-guard", "mine");
    await lock[Symbol.asyncDispose]();
    await client(1)
      .lock("guarded")
      .run(async () => {});
    await assert.rejects(client(0).guard(lock).put("under-guard", "too late"), QuorateError);
    assert.equal((await client(1).kv.get("under-guard"))?.value, "mine");
  });

  test("holders are labelled with host and process, unless they give a label", async () => {
    const q = client(0);
    const labels = async (name, options) => {
      await using _lock = await q.lock(name, options).acquire();
      await using _both = await q.multiLock([`${name}-both`], options).acquire();
      await using _read = await q.readWriteLock(name, options).read.acquire();
      await using _permit = await q.semaphore(name, { permits: 2, ...options }).acquire();
      return [
        (await q.lock(name).status()).holder,
        (await q.lock(`${name}-both`).status()).holder,
        ...(await q.readWriteLock(name).status()),
        ...(await q.semaphore(name, { permits: 2 }).status()),
      ].map(({ label }) => label);
    };
    assert.deepEqual(await labels("unlabelled", {}), Array(4).fill(`${hostname()}:${process.pid}`));
    for (const label of ["mine", ""]) assert.deepEqual(await labels(`is-${label}`, { label }), Array(4).fill(label));
  });

  test("a semaphore never has more holders than permits", async () => {
    let holders = 0;
    let maxHolders = 0;
    await Promise.all(
      clients.flatMap((q) =>
        Array.from({ length: 5 }, () =>
          q.semaphore("three", { permits: 3 }).run(
            async () => {
              maxHolders = Math.max(maxHolders, ++holders);
              await pause(15);
              holders--;
            },
            { timeoutMs: 60_000 },
          ),
        ),
      ),
    );
    assert.ok(maxHolders <= 3 && maxHolders > 0, `expected 1 to 3 concurrent holders, but saw ${maxHolders}`);
  });

  test("each counter increment is applied exactly once while the leader is killed", async () => {
    const adding = Promise.all(
      clients.map(async (q) => {
        for (let i = 0; i < 50; i++) {
          await q.counter("hits").add(1, { timeoutMs: 60_000 });
          await pause(5);
        }
      }),
    );
    await whileLeaderDies(adding);
    assert.equal(await client(0).counter("hits").get(), 200n);
  });

  test("a per-writer counter returns consecutive values through changes of layout while the leader is killed", async () => {
    const values: number[] = [];
    const adding = clients.map(async (q) => {
      for (let i = 1; i <= 50; i++) {
        const layout = i % 20 === 0 ? "single" : "per-writer";
        values.push(Number(await q.counter("parts", { layout }).add(1, { timeoutMs: 60_000 })));
        await pause(5);
      }
    });
    await whileLeaderDies(Promise.all(adding));
    assert.deepEqual(
      values.sort((a, b) => a - b),
      Array.from({ length: 200 }, (_, at) => at + 1),
    );
    assert.equal(await client(0).counter("parts").set(7), 200n);
    assert.equal(await client(1).counter("parts").get(), 7n);
  });

  test("a per-writer addition recovers its lost result after a set and a compaction", async (t) => {
    const { store } = client(0);
    const counter = client(0).counter("recovered", { layout: "per-writer" });
    const other = client(1).counter("recovered");
    await counter.add(10);
    await other.add(10);
    const send = store.txn.bind(store);
    const loseResponse: typeof send = async (...call) => {
      await send(...call);
      for (let i = 0; i < 3; i++) await other.add(100);
      await other.set(0);
      await store.compact((await client(1).kv.put("compacted", "")).revision);
      throw new QuorateError("OUTCOME_UNKNOWN", 2, "the response was lost");
    };
    t.mock.method(store, "txn", loseResponse, { times: 1 });
    assert.deepEqual([await counter.add(), await counter.add()], [21n, 1n]);
  });

  test("leadership passes to the next candidate on resignation, and another client sees the current leader", async () => {
    const first = await client(0).election("office").campaign("zero", { timeoutMs: 10_000 });
    const next = client(1).election("office").campaign("one", { timeoutMs: 30_000 });
    assert.equal((await client(2).election("office").leader())?.value, "zero");
    await first.resign();
    const second = await next;
    assert.ok(second.fence > first.fence);
    assert.equal((await client(2).election("office").leader())?.value, "one");
    await second.resign();
  });

  test("a writer excludes readers and other writers", async () => {
    let readers = 0;
    let writers = 0;
    const use = async (q: Quorate, isWriter: boolean): Promise<void> => {
      const lock = q.readWriteLock("book");
      const held = await (isWriter
        ? lock.write.acquire({ timeoutMs: 60_000 })
        : lock.read.acquire({ timeoutMs: 60_000 }));
      if (isWriter) writers++;
      else readers++;
      assert.ok(writers === 0 || (writers === 1 && readers === 0), `${writers} writers, ${readers} readers`);
      await pause(10);
      if (isWriter) writers--;
      else readers--;
      await held[Symbol.asyncDispose]();
    };
    await Promise.all(clients.flatMap((q) => Array.from({ length: 6 }, (_, i) => use(q, i % 3 === 0))));
  });
});
