/** Tests a reader on a second GlusterFS mount, whose caches are outdated and do not expire during the test. */
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { appendFile, mkdtemp, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Quorate } from "../../../src/api/quorate.ts";
import { start } from "../../../src/api/start.ts";
import { directory } from "../../../src/backends/files/index.ts";
import { BLOCK_BYTES } from "../../../src/client/files/blocks.ts";
import { MAX_INLINE_DIGESTS, sumsOf } from "../../../src/client/files/layout.ts";
import { all, assertBytes, bytesOf, CLIENT, chunked, collect, MIB } from "./context.ts";
import { type GlusterMount, type GlusterVolume, LONG_CACHES } from "./gluster.ts";

const CHECKED = { mount: "glusterfs" } as const;

const DAMAGE = {
  truncated: (path: string, size: number) => truncate(path, size / 2),
  overwritten: (path: string, size: number) => writeFile(path, randomBytes(size)),
  missing: (path: string) => rm(path),
};

export function staleCacheTests(volume: () => GlusterVolume): void {
  const resources = new AsyncDisposableStack();
  let q: Quorate;
  let near: GlusterMount;
  let far: GlusterMount;
  let readOnly: GlusterMount;
  before(async () => {
    const dataDir = await mkdtemp(join(tmpdir(), "quorate-files-"));
    resources.defer(() => rm(dataDir, { recursive: true }));
    q = resources.use(await start({ ...CLIENT, dataDir }));
    near = await volume().mount();
    far = await volume().mount(LONG_CACHES);
    readOnly = await volume().mount([...LONG_CACHES, "--read-only"]);
  });
  after(() => resources.disposeAsync());

  function storages(mount = far, options: { mount?: "glusterfs" } = CHECKED) {
    const name = randomUUID();
    const on = ({ path }: GlusterMount) => directory(join(path, name), options);
    return { name, writer: on(near), reader: on(mount) };
  }

  const variants = () => [storages(), storages(far, {}), storages(readOnly)];

  // The quick-read cache holds only files of up to 64 KiB.
  for (const size of [1000, 2 * MIB]) {
    test(`the storage reads the replacement of an object of ${size} bytes, and then notices its deletion`, async () => {
      const { writer, reader } = storages();
      for (const length of [size, 2 * size, 2 * size, size / 2]) {
        const bytes = randomBytes(length);
        await writer.write("f/a", chunked(bytes), { replace: true });
        // The first read can invalidate the page cache. The second one fills it.
        for (const _ of [1, 2]) assertBytes(await collect(reader.read("f/a")), bytes);
      }
      await writer.delete("f/a");
      await assert.rejects(collect(reader.read("f/a")), { code: "NOT_FOUND" });
    });

    for (const [kind, damage] of Object.entries(DAMAGE)) {
      test(`a file of ${size} bytes that was ${kind} is intact right after the other mount repairs it`, async () => {
        for (const call of ["get", "verify"]) {
          for (const { name, writer, reader } of variants()) {
            const repairer = q.files(name, { storage: [writer, directory(`${writer.name}-mirror`)] });
            const files = q.files(name, { storage: reader });
            const bytes = randomBytes(size);
            await damage(join(writer.name, (await repairer.put("a", bytes)).object), size);
            await assert.rejects(bytesOf(files, "a"), { code: "DATA_CORRUPT" });
            assert.equal((await repairer.verify({ repair: true })).problems[0]?.repaired, true);
            if (call === "get") assertBytes(await bytesOf(files, "a"), bytes);
            else assert.deepEqual((await files.verify()).problems, []);
          }
        }
      });
    }

    test(`a file of ${size} bytes is whole although the mount cached it while it was growing`, async () => {
      for (const call of ["get", "verify"]) {
        for (const { name, writer, reader } of variants()) {
          const files = q.files(name, { storage: reader });
          const bytes = randomBytes(size);
          const { object } = await q.files(name, { storage: writer }).put("a", bytes);
          await truncate(join(writer.name, object), size / 2);
          for (const _ of [1, 2]) assert.equal((await readFile(join(reader.name, object))).length, size / 2);
          assert.equal((await stat(join(reader.name, object))).size, size / 2);
          await appendFile(join(writer.name, object), bytes.subarray(size / 2), { flush: true });
          if (call === "get") assertBytes(await bytesOf(files, "a"), bytes);
          else assert.deepEqual((await files.verify()).problems, []);
        }
      }
    });
  }

  test("a file whose list of digests was damaged is intact right after the other mount repairs it", async () => {
    const { name, writer, reader } = storages();
    const repairer = q.files(name, { storage: [writer, directory(`${writer.name}-mirror`)] });
    const files = q.files(name, { storage: reader });
    const { object } = await repairer.put("a", randomBytes((MAX_INLINE_DIGESTS + 1) * BLOCK_BYTES));
    await truncate(join(writer.name, sumsOf(object)), 1);
    assert.equal((await files.verify()).problems.length, 1);
    await repairer.verify({ repair: true });
    assert.deepEqual((await files.verify()).problems, []);
  });

  test("a folder is found although the mount cached that it does not exist", async () => {
    for (const call of ["read", "list"]) {
      const { writer, reader } = storages();
      assert.deepEqual(await all(reader.list("f")), []);
      await writer.write("f/a", chunked(Buffer.from("new")));
      if (call === "read") assertBytes(await collect(reader.read("f/a")), Buffer.from("new"));
      else assert.equal((await all(reader.list("f"))).length, 1);
    }
  });
}
