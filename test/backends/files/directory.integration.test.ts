import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { directory } from "../../../src/backends/files/index.ts";
import { start, text } from "../../../src/index.ts";
import { missing, output } from "../../support/programs.ts";
import { missingTarget } from "../../support/target.ts";
import { CLIENT } from "./context.ts";
import type { StorageRecipe } from "./fixture.ts";
import { assertOutlastsOutages } from "./policy.ts";
import { filesConformance } from "./suite.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-directory-"));
after(() => rmSync(root, { recursive: true }));
const storage = (label: string): StorageRecipe => ["directory", join(root, label)];

filesConformance({ name: "a directory", storage });
filesConformance({ name: "a directory, with etcd", store: "etcd", skip: missingTarget("etcd"), storage });

test("a directory that disappears, as an unmounted one does, makes files unavailable, not corrupt", async () => {
  const path = join(root, "mounted");
  const unmount = () => {
    renameSync(path, `${path}-away`);
    return () => renameSync(`${path}-away`, path);
  };
  await assertOutlastsOutages(directory(path), [unmount]);
});

test("an upload to an empty mount point is refused, but a new storage and an emptied set work", async () => {
  await using q = await start({ ...CLIENT, dataDir: join(root, "store") });
  const [old, empty, added] = ["old", "empty", "added"].map((name) => directory(join(root, name)));
  const on = (...storage) => q.files("moved", { storage });
  mkdirSync(empty.name);
  await Promise.all(["a", "b"].map((path) => on(old).put(path, path)));
  await assert.rejects(on(empty, added).put("c", "c"), { code: "UNAVAILABLE", message: /mount the volume/ });
  assert.deepEqual(readdirSync(empty.name), []);

  // A storage that is no directory is asked by listing.
  await on(added, Object.assign(directory(old.name), { hasFolder: undefined })).put("c", "c");
  // After a restore, the set's ID key has another create revision, and so the cluster has another folder.
  const kv = q.kv.of(text);
  const { value } = await kv.get("files/moved//id");
  await kv.delete("files/moved//id");
  await kv.put("files/moved//id", value);
  await assert.rejects(on(empty).put("d", "d"), { code: "UNAVAILABLE" });
  await on(old).put("d", "d");
  assert.equal(readdirSync(old.name).length, 2);

  for (const path of ["a", "b", "c", "d"]) await on(empty).delete(path);
  await on(empty).put("a", "again");
});

const skip = missing({
  name: "permission to mount",
  advice: "run as root, with CAP_SYS_ADMIN",
  probe: ["unshare", "--mount", "true"],
  optional: true,
});

/** Writes 2 MiB and then one byte to a tmpfs that only the child process sees. Returns both outcomes. */
function writeToTmpfs(mountOptions: string, uid = 0): Promise<string> {
  const program = `
    const { directory } = await import(process.argv[1]);
    process.setuid(${uid});
    for (const size of [2 ** 21, 1]) {
      const write = directory(process.argv[2]).write("f/" + size, [Buffer.alloc(size)]);
      console.log(await write.then(() => "written", (error) => error.code));
    }`;
  const module = import.meta.resolve("../../../src/client/files/node/directory.ts");
  const script = 'mount -t tmpfs -o "$1" tmpfs "$2"; shift 2; exec "$@"';
  const node = [process.execPath, "--input-type=module", "-e", program, module, join(root, "blobs")];
  return output("unshare", ["--mount", "sh", "-ec", script, "sh", mountOptions, root, ...node]);
}

test("a write to a full disk fails and frees its space", { skip }, async () => {
  assert.equal(await writeToTmpfs("size=1m"), "DISK_FULL\nwritten\n");
});

test("writes fail with PERMISSION_DENIED on a read-only file system and in another user's directory", {
  skip,
}, async () => {
  assert.equal(await writeToTmpfs("ro"), "PERMISSION_DENIED\n".repeat(2));
  assert.equal(await writeToTmpfs("mode=755", 65534), "PERMISSION_DENIED\n".repeat(2));
});
