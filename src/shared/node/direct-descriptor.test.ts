import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import type { DiskFile } from "../../environment.ts";
import { nodeDisk } from "./disk.ts";
import { diskError } from "./disk-error.ts";

interface Log {
  add(bytes: number, method?: "append" | "writeAndSync"): Promise<void>;
  verify(): void;
}

async function openLog(t: TestContext): Promise<Log> {
  const directory = fs.mkdtempSync(join(tmpdir(), "quorate-append-"));
  const file = (await nodeDisk.open(join(directory, "log"), "create")) as Required<DiskFile>;
  t.after(() => file.close().then(() => fs.rmSync(directory, { recursive: true })));
  let expected = Buffer.alloc(0);
  return {
    async add(bytes, method = "append") {
      const data = Buffer.alloc(bytes, `at ${expected.length};`);
      await file[method]([data.subarray(0, 3), data.subarray(3)], expected.length);
      expected = Buffer.concat([expected, data]);
    },
    verify() {
      const found = fs.readFileSync(file.path);
      assert.ok(found.subarray(0, expected.length).equals(expected));
      assert.ok(found.subarray(expected.length).every((byte) => byte === 0));
    },
  };
}

function completeWrites(t: TestContext, code: string | null, written: number): { callCount(): number } {
  const write = (...args: unknown[]): void => {
    (args.at(-1) as (error: Error | null, written: number) => void)(
      code === null ? null : diskError(code, code),
      written,
    );
  };
  return t.mock.method(fs, "write", write).mock;
}

function lacksDirectIo(): boolean {
  const directory = fs.mkdtempSync(join(tmpdir(), "quorate-append-"));
  try {
    fs.closeSync(fs.openSync(join(directory, "probe"), fs.constants.O_CREAT | fs.constants.O_DIRECT));
    return process.platform !== "linux";
  } catch {
    return true;
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
}

it("appends of any size and alignment preserve the earlier bytes of the file, even when mixed with ordinary writes", async (t) => {
  const log = await openLog(t);
  for (const bytes of [1, 4094, 1, 4096, 4097, 8191, 10, 70_000, 5, 6 << 20, 7]) {
    await log.add(bytes);
    log.verify();
  }
  await log.add(100, "writeAndSync");
  await log.add(100);
  log.verify();
});

describe("direct appends", { skip: lacksDirectIo() }, () => {
  it("are a single write to an O_DSYNC descriptor, without fdatasync", async (t) => {
    const log = await openLog(t);
    const [write, sync] = [t.mock.method(fs, "write").mock, t.mock.method(fs, "fdatasync").mock];
    await log.add(100);
    assert.deepEqual([write.callCount(), sync.callCount()], [1, 0]);
    const info = fs.readFileSync(`/proc/self/fdinfo/${write.calls[0]?.arguments[0]}`, "utf8");
    assert.ok(Number.parseInt(/flags:\s*(\d+)/.exec(info)?.[1] ?? "", 8) & fs.constants.O_DSYNC);
  });

  for (const code of ["EINVAL", "ENOSPC", "EDQUOT", null]) {
    it(`are repeated through the page cache after ${code ?? "a short write"}`, async (t) => {
      const log = await openLog(t);
      await log.add(100);
      const [write, sync] = [completeWrites(t, code, 512), t.mock.method(fs, "fdatasync").mock];
      await log.add(5_000);
      await log.add(100);
      assert.deepEqual([write.callCount(), sync.callCount()], [code === "EINVAL" ? 1 : 2, 2]);
      t.mock.restoreAll();
      await log.add(100);
      log.verify();
    });
  }

  it("are not repeated after EIO", async (t) => {
    const log = await openLog(t);
    completeWrites(t, "EIO", 0);
    await assert.rejects(log.add(100), { code: "EIO" });
  });
});
