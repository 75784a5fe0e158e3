/** Conformance tests for the storage interface, and for the files API without faults. */
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { FileListOptions } from "../../../src/client/files/types.ts";
import {
  afterWrite,
  all,
  assertBytes,
  bytesOf,
  chunked,
  collect,
  failing,
  MIB,
  type Subject,
  textOf,
} from "./context.ts";

export function storageTests(fresh: () => Subject): void {
  test("writes, reads, lists and deletes objects", async () => {
    const { storage } = fresh();
    assert.deepEqual(await all(storage.list("f")), []);
    await storage.delete("f/a");
    await storage.write("f/a", chunked(Buffer.from("0123456789"), 3));
    await storage.write("f2/a", chunked(Buffer.alloc(0)));
    assert.equal(String(await collect(storage.read("f/a", { start: 2, end: 5 }))), "234");
    assert.equal(String(await collect(storage.read("f/a", { start: 8, end: 99 }))), "89");
    assert.equal(String(await collect(storage.read("f2/a"))), "");
    assert.deepEqual(
      (await all(storage.list("f"))).map(({ name, size }) => [name, size]),
      [["f/a", 10]],
    );
    await storage.delete("f/a");
    await storage.delete("f/a");
    await assert.rejects(collect(storage.read("f/a")), { code: "NOT_FOUND" });
  });

  test("a write that fails while replacing an object leaves the old contents intact", async () => {
    const { storage } = fresh();
    await storage.write("f/a", chunked(Buffer.from("old")));
    await assert.rejects(storage.write("f/a", failing(new Error("source failed")), { replace: true }), /source failed/);
    assert.equal(String(await collect(storage.read("f/a"))), "old");
  });
}

export function contentTests(fresh: () => Subject): void {
  test("stores every kind of source", async () => {
    const { files } = fresh();
    const text = "grüße\0🌍";
    const bytes = new TextEncoder().encode(text);
    const view = Buffer.from(`[${text}]`).subarray(1, -1);
    const blob = new Blob([bytes]);
    for (const source of [text, view, bytes.buffer, blob, blob.stream(), Readable.from([text]), chunked(bytes, 1)]) {
      const info = await files.put("a", source);
      assert.equal(info.checksum, createHash("sha256").update(bytes).digest("hex"));
      assert.deepEqual(await files.stat("a"), info);
      assert.equal(await textOf(files, "a"), text);
    }
  });

  for (const size of [0, 1, MIB, MIB + 1, 17 * MIB + 3]) {
    test(`stores, verifies and garbage-collects a stream of ${size} bytes`, async () => {
      const { files } = fresh();
      const bytes = randomBytes(size);
      let progress = 0;
      const onProgress = (done: number): void => {
        progress = done;
      };
      assert.equal((await files.put("a", chunked(bytes, 300_001), { onProgress })).size, size);
      assert.equal(progress, size);
      assert.equal((await files.gc({ graceMs: 0 })).deleted, 0);
      assertBytes(await bytesOf(files, "a"), bytes);
      assert.deepEqual(await files.verify(), { files: 1, bytes: size, problems: [] });
      await files.delete("a");
      assert.equal((await files.gc({ graceMs: 0 })).deleted, 1);
    });
  }

  test("put() stores the correct contents if the source stream reuses one buffer for all chunks", async () => {
    const { files } = fresh();
    const buffer = Buffer.alloc(MIB);
    async function* source(): AsyncGenerator<Uint8Array> {
      for (const byte of [1, 2, 3]) yield buffer.fill(byte);
    }
    await files.put("a", source());
    assertBytes(await bytesOf(files, "a"), Buffer.concat([1, 2, 3].map((byte) => Buffer.alloc(MIB, byte))));
  });

  test("contents stay intact if a storage wrapper buffers all chunks before it writes them", async () => {
    const { q, name, storage } = fresh();
    const buffering = afterWrite(storage, () => undefined);
    buffering.write = async (object, chunks, options) =>
      storage.write(object, Readable.from(await all(chunks)), options);
    const files = q.files(name, { storage: buffering });
    const bytes = randomBytes(4 * MIB);
    await files.put("a", bytes);
    assertBytes(await bytesOf(files, "a"), bytes);
  });

  test("reads byte ranges, even after a cancelled stream", async () => {
    const { files } = fresh();
    const size = 2 * MIB + 10;
    const bytes = randomBytes(size);
    await files.put("a", bytes);
    const file = (await files.get("a")) ?? assert.fail();
    const reader = file.stream().getReader();
    await reader.read();
    await reader.cancel();
    const ranges = [
      { end: 1 },
      { start: 5, end: 5 },
      { start: MIB - 1, end: MIB + 1 },
      { start: MIB, end: 2 * MIB },
      { start: size - 1, end: size + MIB },
      { start: 7 },
      { start: size + 1 },
    ];
    for (const range of ranges) assertBytes(await collect(file.stream(range)), bytes.subarray(range.start, range.end));
    await assert.rejects(file.bytes({ start: -1 }), { code: "INVALID_ARGUMENT" });
  });
}

export function metadataTests(fresh: () => Subject): void {
  test("after a file is deleted, get() and stat() return null and a second delete() returns false", async () => {
    const { files } = fresh();
    await files.put("a", "1");
    assert.equal(await files.delete("a"), true);
    assert.deepEqual([await files.get("a"), await files.stat("a"), await files.delete("a")], [null, null, false]);
  });

  test("unusual paths stay distinct, and invalid ones are rejected", async () => {
    const { files } = fresh();
    const lookalikes = ["a", "A", "a/b", "a%2Fb", "\u00e9", "e\u0301"];
    const paths = [...lookalikes, "..\\..\\x", "...", " ?#&+:*\n\u001b", "__proto__", "🌍".repeat(256)];
    await Promise.all(paths.map((path) => files.put(path, path)));
    assert.deepEqual(await Promise.all(paths.map((path) => textOf(files, path))), paths);
    for (const path of ["", "/a", "a/", "a//b", "../a", "a/./b", "a\0", "\ud800", "x".repeat(1025)]) {
      await assert.rejects(files.put(path, "x"), { code: "INVALID_ARGUMENT" }, JSON.stringify(path));
    }
    assert.deepEqual((await all(files.list())).map(({ path }) => path).sort(), paths.toSorted());
  });

  test("lists in order, by prefix and in pages", async () => {
    const { files } = fresh();
    await Promise.all(["c", "b/2", "a", "b/1", "b/3"].map((path) => files.put(path, "")));
    const list = async (options: FileListOptions): Promise<string[]> =>
      (await all(files.list(options))).map((it) => it.path);
    assert.deepEqual(await list({ pageSize: 2 }), ["a", "b/1", "b/2", "b/3", "c"]);
    assert.deepEqual(await list({ prefix: "b/", limit: 2 }), ["b/1", "b/2"]);
    assert.deepEqual(await list({ prefix: "b/", after: "b/2" }), ["b/3"]);
    assert.deepEqual(await list({ prefix: "b/", after: "c" }), []);
  });

  test("exactly one of several concurrent put() calls with the same ifRevision succeeds, and the others fail with CONFLICT", async () => {
    const { files } = fresh();
    const { revision: ifRevision } = await files.put("a", "first", { ifRevision: 0 });
    const attempt = (text: string): Promise<string> =>
      files.put("a", text, { ifRevision }).then(
        () => text,
        (error: { code: string }) => error.code,
      );
    const outcomes = await Promise.all(["x", "y", "z"].map(attempt));
    await assert.rejects(files.put("a", "again", { ifRevision: 0 }), { code: "CONFLICT" });
    await assert.rejects(files.delete("a", { ifRevision }), { code: "CONFLICT" });
    await assert.rejects(files.rename("a", "b", { ifRevision }), { code: "CONFLICT" });
    assert.deepEqual(outcomes.sort(), ["CONFLICT", "CONFLICT", await textOf(files, "a")]);
  });

  test("a watcher sees a rename as a delete and a put with the same revision", async () => {
    const { files } = fresh();
    await files.put("b", "old");
    const { revision: from } = await files.put("a", "new");
    await assert.rejects(files.rename("a", "b"), { code: "ALREADY_EXISTS" });
    await assert.rejects(files.rename("absent", "c"), { code: "NOT_FOUND" });
    const { revision } = await files.rename("a", "b", { overwrite: true });
    const changes: string[] = [];
    for await (const change of files.watch({ from })) {
      if (changes.push(`${change.type} ${change.path} ${change.revision}`) === 3) break;
    }
    assert.deepEqual(changes.sort(), [`delete a ${revision}`, `put a ${from}`, `put b ${revision}`]);
    assert.equal((await files.gc({ graceMs: 0 })).deleted, 1);
    assert.deepEqual([await textOf(files, "a"), await textOf(files, "b")], [undefined, "new"]);
  });
}
