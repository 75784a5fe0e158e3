import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { directory, type FileStorage } from "../../../src/backends/files/index.ts";
import { all, assertBytes, chunked, collect, interrupted, MIB } from "./context.ts";
import { type GlusterMount, GlusterVolume, missingGluster } from "./gluster.ts";
import { staleCacheTests } from "./gluster-caches.ts";
import { assertOutlastsOutages } from "./policy.ts";
import { filesConformance } from "./suite.ts";

const CHECKED = { mount: "glusterfs" } as const;
const bytes = randomBytes(2 * MIB);
const on = ({ path }: GlusterMount, label: string): FileStorage => directory(join(path, label), CHECKED);

async function assertUnavailable(storage: FileStorage, message: RegExp): Promise<void> {
  const expected = { code: "UNAVAILABLE", message };
  await assert.rejects(storage.write("f/b", chunked(bytes)), expected);
  await assert.rejects(collect(storage.read("f/a")), expected);
  await assert.rejects(all(storage.list("f")), expected);
  await assert.rejects(storage.delete("f/a"), expected);
}

describe("GlusterFS", { skip: missingGluster(), timeout: 900_000 }, () => {
  let volume: GlusterVolume;
  let first: GlusterMount;
  before(async () => {
    volume = await GlusterVolume.start();
    first = await volume.mount();
  });
  after(() => volume?.stop());

  filesConformance({ name: "a mounted volume", storage: (label) => ["directory", join(first.path, label), CHECKED] });

  test("a second mount that lists the folder during an upload later reads the whole object, and then its replacement", async () => {
    const [writer, reader] = [on(first, "shared"), on(await volume.mount(), "shared")];
    await writer.write(
      "f/a",
      interrupted(bytes, () => all(reader.list("f"))),
    );
    assertBytes(await collect(reader.read("f/a")), bytes);
    const longer = randomBytes(3 * MIB);
    await writer.write("f/a", chunked(longer), { replace: true });
    assertBytes(await collect(reader.read("f/a")), longer);
  });

  describe("a second mount with outdated caches", () => staleCacheTests(() => volume));

  test("an unmounted volume is unavailable, not empty, until it is mounted again", async () => {
    const mount = await volume.mount();
    const storage = on(mount, "unmounted");
    await storage.write("f/a", chunked(bytes));
    await assert.rejects(
      storage.write(
        "f/c",
        interrupted(bytes, () => mount.unmount()),
      ),
      { code: "UNAVAILABLE" },
    );
    await assertUnavailable(storage, /not on a mounted GlusterFS volume/);
    assert.deepEqual(await readdir(mount.path), []);
    await mount.mount();
    assertBytes(await collect(storage.read("f/a")), bytes);
  });

  test("a brick of a distributed volume that is down makes files unavailable, not corrupt, also without the option mount", async (t) => {
    const own = await GlusterVolume.start("distribute");
    t.after(() => own.stop());
    const mount = await own.mount();
    for (const index of [0, 1, 2]) await mount.untilBrick(index, "up");
    const killBrick = async () => {
      await own.killBrick(2);
      await mount.untilBrick(2, "down");
      return () => own.startBrick(2).then(() => mount.untilBrick(2, "up"));
    };
    const plain = directory(join(mount.path, "plain"));
    await plain.write("f/a", chunked(bytes));
    const checked = async () => {
      const end = await killBrick();
      await assert.rejects(collect(plain.read("f/absent")), { code: "UNAVAILABLE" });
      await assert.rejects(all(plain.list("f")), { code: "UNAVAILABLE", message: /\(c2\).*gluster volume status/ });
      return end;
    };
    await assertOutlastsOutages(on(mount, "distributed"), [checked], { count: 60 });
  });

  test("a replica that is down is no outage", async (t) => {
    const own = await GlusterVolume.start("replicate");
    t.after(() => own.stop());
    const mount = await own.mount();
    for (const index of [0, 1, 2]) await mount.untilBrick(index, "up");
    const storage = on(mount, "replicated");
    await own.killBrick(2);
    await mount.untilBrick(2, "down");
    await storage.write("f/a", chunked(bytes));
    assert.equal((await all(storage.list("f"))).length, 1);
    await assert.rejects(collect(storage.read("f/absent")), { code: "NOT_FOUND" });
  });

  test("a volume whose client crashed is unavailable", async () => {
    const mount = await volume.mount();
    await mount.killClient();
    await assertUnavailable(on(mount, "crashed"), /mount .* again/);
  });

  test("a brick crash fails the write in progress with UNAVAILABLE, and a completed write is readable after the brick restarts", async (t) => {
    const own = await GlusterVolume.start();
    t.after(() => own.stop());
    const storage = on(await own.mount(), "brick");
    await storage.write("f/a", chunked(bytes));
    await assert.rejects(
      storage.write(
        "f/b",
        interrupted(bytes, () => own.killBrick()),
      ),
      { code: "UNAVAILABLE" },
    );
    await assertUnavailable(storage, /volume/);
    await own.startBrick();
    assertBytes(await collect(on(await own.mount(), "brick").read("f/a")), bytes);
  });
});
