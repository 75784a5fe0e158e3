import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { cachedPathCheck } from "./cached-path.ts";

const [EXT4, NFS] = [0xef53, 0x6969];

function twoOpenFiles(t) {
  const root = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "quorate-cached-")));
  t.after(() => fs.rmSync(root, { recursive: true }));
  const paths = ["a", "b"].map((name) => join(root, name, "file"));
  for (const path of paths) {
    fs.mkdirSync(dirname(path));
    const descriptor = fs.openSync(path, "w");
    t.after(() => fs.closeSync(descriptor));
  }
  const remote = new Set();
  t.mock.method(fs.promises, "statfs", async (path) => ({ type: remote.has(path) ? NFS : EXT4 }));
  return { root, paths, remote };
}

describe("cachedPathCheck", { skip: process.platform !== "linux" && "needs Linux" }, () => {
  const changes = {
    deleted: (path) => fs.rmSync(path),
    "moved with its directory": (path) => fs.renameSync(dirname(path), `${dirname(path)}.old`),
    "replaced by a copy": (path) => {
      fs.copyFileSync(path, `${path}.new`);
      fs.renameSync(`${path}.new`, path);
    },
  };
  for (const [name, change] of Object.entries(changes)) {
    test(`passes after a write, and fails once either file is ${name}`, async (t) => {
      for (const index of [0, 1]) {
        const { paths } = twoOpenFiles(t);
        const check = await cachedPathCheck(paths);
        fs.appendFileSync(paths[index], "more");
        assert.equal(check(), true);
        change(paths[index]);
        assert.equal(check(), false);
      }
    });
  }

  test("is unavailable for a path that is missing, behind a link or below a network mount", async (t) => {
    const { root, paths, remote } = twoOpenFiles(t);
    fs.symlinkSync("a", join(root, "link"));
    for (const path of [join(root, "missing"), join(root, "link", "file")]) {
      assert.equal(await cachedPathCheck([paths[1], path]), null, path);
    }
    remote.add(root);
    assert.equal(await cachedPathCheck(paths), null);
  });
});
