/** Conformance tests for failed uploads, damaged copies and garbage collection. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import type { FileStorage } from "../../../src/client/files/storage.ts";
import type { FileInfo, FileVerifyReport } from "../../../src/client/files/types.ts";
import { eventually } from "../../support/eventually.ts";
import {
  afterWrite,
  all,
  assertBytes,
  bytesOf,
  chunked,
  collect,
  failing,
  interrupted,
  MIB,
  objectsInFolderOf,
  type Subject,
  textOf,
} from "./context.ts";

export function uploadFailureTests(fresh: () => Subject): void {
  test("put() rejects with the source stream's own error if the stream fails, and keeps the old file", async () => {
    const subject = fresh();
    const old = await subject.files.put("a", "old");
    const error = Object.assign(new Error("the source failed"), { code: "ENOENT" });
    await assert.rejects(subject.files.put("a", failing(error)), (thrown) => thrown === error);
    await assertOnlyOldRemains(subject, old);
  });

  test("a stream whose length differs from the declared size is rejected", async () => {
    const subject = fresh();
    const old = await subject.files.put("a", "old");
    for (const size of [2, 4]) {
      await assert.rejects(subject.files.put("a", chunked(Buffer.from("new")), { size }), { code: "INVALID_ARGUMENT" });
    }
    await assertOnlyOldRemains(subject, old);
  });

  test("a signal cancels an upload whose source has stalled", async () => {
    const subject = fresh();
    const old = await subject.files.put("a", "old");
    const controller = new AbortController();
    const source = interrupted(randomBytes(3 * MIB), () => new Promise(() => controller.abort()));
    await assert.rejects(subject.files.put("a", source, { signal: controller.signal }), { code: "ABORTED" });
    await assertOnlyOldRemains(subject, old);
  });

  test("put(), delete() and rename() fail with FENCED and change nothing if the writer has lost its lock", async () => {
    const subject = fresh();
    const { q, name, files, storage } = subject;
    const lock = await q.lock(name).acquire();
    const old = await files.put("a", "old", { lock });
    const evicted = q.files(name, { storage: afterWrite(storage, () => q.kv.delete(lock.key)) });
    await assert.rejects(evicted.put("a", "new", { lock }), { code: "FENCED" });
    await assert.rejects(files.delete("a", { lock }), { code: "FENCED" });
    await assert.rejects(files.rename("a", "b", { lock }), { code: "FENCED" });
    await assertOnlyOldRemains(subject, old);
  });

  for (const pausePoint of ["while uploading", "before the commit"]) {
    test(`the old file stays unchanged if the process that replaces it is killed ${pausePoint}`, async () => {
      const subject = fresh();
      const { q, url, name, recipe, files } = subject;
      const old = await files.put("a", "old");
      const args = [join(import.meta.dirname, "stalled-upload.ts"), url, name, JSON.stringify(recipe), pausePoint];
      const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
      const exited = once(child, "exit");
      const [lease]: unknown[] = await Promise.race([once(child.stdout, "data"), exited]);
      child.kill("SIGKILL");
      assert.deepEqual(await exited, [null, "SIGKILL"]);
      assert.equal((await files.gc({ graceMs: 0 })).deleted, 0);
      await q.store.revokeLease(BigInt(String(lease)));
      await assertOnlyOldRemains(subject, old);
    });
  }
}

async function assertOnlyOldRemains({ files, storage }: Subject, old: FileInfo): Promise<void> {
  assert.deepEqual(await all(files.list()), [old]);
  const collected = async (): Promise<void> => {
    await files.gc({ graceMs: 0 });
    assert.deepEqual(await objectsInFolderOf(storage, old), [old.object]);
  };
  // Retry the collection, because a cancelled request to the storage may still be in flight.
  await eventually("the failed upload is garbage-collected", collected, { withinMs: 15_000 });
  assert.equal(await textOf(files, "a"), "old");
}

export function damageTests(fresh: () => Subject): void {
  const bytes = randomBytes(MIB + 100);
  const flipped = (at: number): Buffer => Buffer.from(bytes).fill(bytes.readUInt8(at) ^ 1, at, at + 1);
  const damage = (storage: FileStorage, { object }: FileInfo, contents: Buffer | null): Promise<void> =>
    contents === null ? storage.delete(object) : storage.write(object, chunked(contents), { replace: true });
  const summary = ({ problems }: FileVerifyReport): unknown[] =>
    problems.map(({ path, storage, kind, repaired }) => [path, storage, kind, repaired]);

  const copies = {
    "a flipped bit": flipped(MIB + 1),
    "a truncated copy": bytes.subarray(0, MIB),
    "an emptied copy": Buffer.alloc(0),
    "appended bytes": Buffer.concat([bytes, Buffer.from("x")]),
    "a missing copy": null,
  };
  for (const [title, contents] of Object.entries(copies)) {
    test(`reads succeed from a second storage despite ${title}, which verify() reports and repairs`, async () => {
      const { q, name, storage, mirror } = fresh();
      const files = q.files(name, { storage: [storage, mirror] });
      const info = await files.put("a", bytes);
      await damage(storage, info, contents);
      assertBytes(await bytesOf(files, "a"), bytes);
      const kind = contents === null ? "missing" : "damaged";
      assert.deepEqual(summary(await files.verify()), [["a", storage.name, kind, false]]);
      assert.deepEqual(summary(await files.verify({ repair: true })), [["a", storage.name, kind, true]]);
      assertBytes(await collect(storage.read(info.object)), bytes);
      assert.deepEqual(await objectsInFolderOf(storage, info), [info.object]);
    });
  }

  test("copies that are damaged in different blocks repair each other", async () => {
    const { q, name, storage, mirror } = fresh();
    const files = q.files(name, { storage: [storage, mirror] });
    const info = await files.put("a", bytes);
    await damage(storage, info, flipped(0));
    await damage(mirror, info, flipped(MIB));
    await files.verify({ repair: true });
    for (const one of [storage, mirror]) assertBytes(await collect(one.read(info.object)), bytes);
  });

  test("without an intact copy, reading damaged bytes fails with DATA_CORRUPT, and the bytes before the damage stay readable", async () => {
    const { files, storage } = fresh();
    const info = await files.put("a", bytes);
    await damage(storage, info, flipped(MIB));
    const file = (await files.get("a")) ?? assert.fail();
    await assert.rejects(file.bytes(), { code: "DATA_CORRUPT" });
    await assert.rejects(file.stream({ start: MIB }).getReader().read(), { code: "DATA_CORRUPT" });
    assert.deepEqual(summary(await files.verify({ repair: true })), [["a", storage.name, "damaged", false]]);
    assertBytes(await file.bytes({ end: MIB }), bytes.subarray(0, MIB));
    await damage(storage, info, bytes.subarray(0, 10));
    await assert.rejects(file.bytes({ start: MIB }), { code: "DATA_CORRUPT" });
  });
}

export function garbageTests(fresh: () => Subject): void {
  test("replaced contents stay readable during the grace period", async () => {
    const { files, storage } = fresh();
    await files.put("a", "old");
    const old = await files.get("a");
    const current = await files.put("a", "current");
    assert.deepEqual(await files.gc(), { deleted: 0, bytes: 0, kept: 1 });
    assert.deepEqual(await files.gc({ graceMs: 0, dryRun: true }), { deleted: 1, bytes: 3, kept: 0 });
    assert.equal(await old?.text(), "old");
    assert.deepEqual(await files.gc({ graceMs: 0 }), { deleted: 1, bytes: 3, kept: 0 });
    assert.deepEqual(await objectsInFolderOf(storage, current), [current.object]);
  });

  test("an upload in progress is invisible and is not garbage-collected", async () => {
    const { q, name, files, storage } = fresh();
    const bytes = randomBytes(12 * MIB);
    const check = async (): Promise<void> => {
      assert.equal(await files.stat("a"), null);
      assert.equal((await files.gc({ graceMs: 0 })).deleted, 0);
    };
    await q.files(name, { storage: afterWrite(storage, check) }).put("a", interrupted(bytes, check));
    assertBytes(await bytesOf(files, "a"), bytes);
  });

  test("gc() does not delete the contents of other file sets in the same storage", async () => {
    const { q, name, files, storage } = fresh();
    const others = [`${name}/a`, `../${name}`, name.toUpperCase()].map((other) => q.files(other, { storage }));
    for (const one of [files, ...others]) await one.put("a", "kept");
    await files.delete("a");
    assert.deepEqual(await all(files.list()), []);
    assert.equal((await files.gc({ graceMs: 0, inherited: true })).deleted, 1);
    for (const one of others) assert.equal(await textOf(one, "a"), "kept");
  });
}
