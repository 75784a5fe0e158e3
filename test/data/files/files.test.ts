import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { PassThrough, Readable } from "node:stream";
import { test } from "node:test";
import { BLOCK_BYTES } from "../../../src/client/files/blocks.ts";
import type { FileStorage } from "../../../src/client/files/storage.ts";
import { collect, FilesWorld, simulated, sleep, textAt } from "./world.ts";

const INVALID = { code: "INVALID_ARGUMENT" };

for (const outcome of ["applied", "lost", { lateMs: 0.6 }, { lateMs: 500 }] as const) {
  test(
    `a change takes effect once after an unknown outcome: ${JSON.stringify(outcome)}`,
    simulated(async ({ files, store }) => {
      const lose = (): void => store.faults.nextWrites(outcome);
      const stop = new AbortController();
      const events = collect(files.watch({ from: 1, signal: stop.signal }));
      const put = await files.put("a", "one", { ifRevision: 0, onProgress: lose });
      assert.deepEqual(await files.stat("a"), put);
      lose();
      assert.deepEqual(await files.rename("a", "b"), await files.stat("b"));
      assert.equal(await textAt(files, "b"), "one");
      lose();
      assert.equal(await files.delete("b"), true);
      await sleep(store.clock, 1_000);
      stop.abort();
      assert.deepEqual(
        (await events).map(({ type, path }) => `${type} ${path}`),
        ["put a", "delete a", "put b", "delete b"],
      );
    }),
  );
}

test("a put() that times out at any point either stores the complete file, or rejects with TIMEOUT and stores nothing", async () => {
  const outcomes = new Set<string>();
  for (let timeoutMs = 0; timeoutMs < 400; timeoutMs += 7) {
    await simulated(async ({ files, store }) => {
      store.faults.latencyMs = () => 10;
      const outcome = await files.put("a", "one", { timeoutMs }).then(
        () => "done",
        ({ code }: { code: string }) => code,
      );
      outcomes.add(outcome);
      await sleep(store.clock, 1_000);
      assert.equal((await files.gc({ graceMs: 0 })).kept, 0);
      assert.equal(await textAt(files, "a"), outcome === "TIMEOUT" ? undefined : "one");
    })();
  }
  assert.deepEqual([...outcomes], ["TIMEOUT", "OUTCOME_UNKNOWN", "done"]);
});

test(
  "the commit is fenced even if the writer has not noticed the loss of its lock",
  simulated(async ({ files, q }, world) => {
    const lock = await q.lock("l").acquire();
    await files.put("a", "old", { lock });
    async function* evicting(): AsyncGenerator<string> {
      await q.kv.delete(lock.key);
      yield "stale";
    }
    await assert.rejects(files.put("a", evicting(), { lock }), { code: "FENCED" });
    assert.equal(lock.held, true);
    assert.equal(await textAt(files, "a"), "old");
    assert.equal(world.objects[0].size, 1);
  }),
);

test("the `lock` option accepts a lock held on the same cluster, and rejects a lock from another cluster or an invalid value", async () => {
  const [here, there] = [new FilesWorld(1), new FilesWorld(2)];
  const { files } = here.join();
  const foreign = await there.runUntil(there.join().q.lock("l").acquire());
  const own = await here.runUntil(here.join().q.multiLock(["l", "m"]).acquire());
  await here.runUntil(files.put("a", "own", { lock: own }));
  const refused = assert.rejects(files.put("a", "", { lock: foreign }), /held on another cluster/);
  await here.advance(100);
  await there.runUntil(refused);
  const notLocks = [{ fence: 1n, held: true }, null, undefined, "l"];
  for (const options of [...notLocks.map((lock) => ({ lock })), { ifMatch: 1 }, own]) {
    await assert.rejects(files.put("a", "", options as never), INVALID);
    await assert.rejects(files.delete("a", options as never), INVALID);
  }
  assert.equal(await here.runUntil(textAt(files, "a")), "own");
});

test(
  "a failing storage fails the put, closes the stream and leaves no copy",
  simulated(async ({ q, files, storage }, world) => {
    for (const write of [() => Promise.reject(new Error("offline")), () => Promise.resolve()]) {
      const broken = q.files("set", { storage: [storage[0], { ...storage[1], write }] });
      const stream = new PassThrough();
      await assert.rejects(broken.put("a", stream), { code: "STORAGE_FAILED", message: /second/ });
      assert.equal(stream.destroyed, true);
      await assert.rejects(files.put("a", stream), /already read/);
      assert.equal(await files.stat("a"), null);
      assert.equal(world.objects[0].size, 0);
    }
  }),
);

test(
  "a stream that fails before the upload starts rejects the put",
  simulated(async ({ files }) => {
    await assert.rejects(files.put("a", new PassThrough().destroy(new Error("no such file"))), /no such file/);
    await assert.rejects(files.put("a", Readable.from([{}])), INVALID);
  }),
);

test(
  "an upload does not read ahead of the slowest storage",
  simulated(async ({ q, storage, store }) => {
    let produced = 0;
    const write: FileStorage["write"] = async (_name, chunks) => {
      let consumed = 0;
      for await (const _ of chunks) {
        await sleep(store.clock, 1_000);
        assert.equal(produced, ++consumed);
      }
    };
    async function* source(): AsyncGenerator<Uint8Array> {
      while (produced++ < 4) yield new Uint8Array(BLOCK_BYTES);
    }
    await q.files("set", { storage: [storage[0], { ...storage[1], write }] }).put("a", source());
  }),
);

test(
  "a read resumes after a broken connection, and an outage is not reported as corruption",
  simulated(async ({ q, files, storage }, world) => {
    const bytes = randomBytes(2.5 * BLOCK_BYTES);
    await files.put("a", bytes);
    let bytesPerConnection = BLOCK_BYTES + 5;
    const read: FileStorage["read"] = async function* (name, { start = 0 } = {}) {
      yield* storage[1].read(name, { start, end: start + bytesPerConnection });
      if (start + bytesPerConnection < bytes.length) throw new Error("connection reset");
    };
    world.objects[0].clear();
    const file = await q.files("set", { storage: [storage[0], { ...storage[1], read }] }).get("a");
    assert.ok(file !== null && bytes.equals(await file.bytes()));
    bytesPerConnection = 5;
    await assert.rejects(file.bytes(), { code: "STORAGE_FAILED", message: /first: .*second: .*reset/ });
  }),
);

test(
  "a large file has small metadata, and survives the loss of its block digests",
  simulated(async ({ q, files }, world) => {
    const bytes = randomBytes(16 * BLOCK_BYTES + 1);
    const { object, checksum } = await files.put("a", bytes);
    assert.ok(((await q.kv.get("files/set//f/a"))?.value.length ?? Infinity) < 300);
    const sums = world.objects[0].get(`${object}.sums`) ?? "";
    assert.equal(checksum, `${createHash("sha256").update(sums).digest("hex")}-17`);
    world.objects[0].delete(`${object}.sums`);
    world.objects[1].get(`${object}.sums`)?.fill(0);
    const start = bytes.length - 3;
    assert.deepEqual(await (await files.get("a"))?.bytes({ start }), new Uint8Array(bytes.subarray(start)));
    const { problems } = await files.verify({ repair: true });
    assert.deepEqual(
      problems.map(({ kind, repaired }) => `${kind} ${repaired}`),
      ["missing true", "damaged true"],
    );
    assert.deepEqual(world.objects[1].get(`${object}.sums`), sums);
  }),
);

test(
  'get() rejects with MALFORMED if a file\'s metadata names an object outside the storage folders, such as "../other"',
  simulated(async ({ q, files }) => {
    await q.kv.put("files/set//f/a", JSON.stringify({ object: "../other", size: 1, checksum: "" }));
    await assert.rejects(files.get("a"), { code: "MALFORMED" });
  }),
);
