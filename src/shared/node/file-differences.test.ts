import assert from "node:assert/strict";
import { test } from "node:test";
import { isSameFile, rethrowMarkingHeld } from "./file-differences.ts";

for (const platform of ["win32", "linux"]) {
  test(`file identity and EPERM on ${platform}`, (t) => {
    const real = process.platform;
    t.after(() => Object.defineProperty(process, "platform", { value: real }));
    Object.defineProperty(process, "platform", { value: platform });
    const isWindows = platform === "win32";
    const matches = (dev: bigint, ino = 1n) => isSameFile({ dev: 7n, ino: 1n }, { dev, ino });
    assert.deepEqual([matches(7n), matches(8n), matches(7n, 2n), matches(0n, 2n)], [true, false, false, false]);
    for (const code of ["EPERM", "EIO"]) {
      const error = Object.assign(new Error(code), { code });
      assert.throws(() => rethrowMarkingHeld(error), { code });
      assert.equal("mayBeHeld" in error, isWindows && code === "EPERM");
    }
  });
}
