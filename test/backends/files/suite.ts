/** Registers the tests that `q.files()` must pass on every storage. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe } from "node:test";
import { connect } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import { start } from "../../../src/api/start.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { freeUrl } from "../../support/ports.ts";
import { CLIENT, openStorage, REMOTE_CLIENT, type Subject } from "./context.ts";
import { damageTests, garbageTests, uploadFailureTests } from "./failures.ts";
import type { FilesFixture } from "./fixture.ts";
import { contentTests, metadataTests, storageTests } from "./operations.ts";

export function filesConformance(fixture: FilesFixture): void {
  describe(`files on ${fixture.name}`, { skip: fixture.skip ?? false, timeout: 900_000 }, () => {
    const resources = new AsyncDisposableStack();
    let q: Quorate;
    let url: string;
    before(async () => {
      if (fixture.store === "etcd") {
        const cluster = resources.adopt(await ClusterUnderTest.start({ target: "etcd", size: 1 }), (it) => it.stop());
        url = cluster.member(0).settings.listenClientUrl;
        q = resources.use(await connect(url, REMOTE_CLIENT));
      } else {
        const dataDir = mkdtempSync(join(tmpdir(), "quorate-files-"));
        resources.defer(() => rmSync(dataDir, { recursive: true }));
        url = await freeUrl();
        q = resources.use(await start({ ...CLIENT, dataDir, listenClientUrls: [url] }));
      }
    });
    after(() => resources.disposeAsync());

    const fresh = (): Subject => {
      const name = `t${randomBytes(6).toString("hex")}`;
      const recipe = fixture.storage(`${name}a`);
      const storage = openStorage(recipe);
      const mirror = openStorage(fixture.storage(`${name}b`));
      return { q, url, name, recipe, storage, mirror, files: q.files(name, { storage }) };
    };
    describe("the storage interface", () => storageTests(fresh));
    describe("contents", () => contentTests(fresh));
    describe("metadata", () => metadataTests(fresh));
    describe("failed uploads", () => uploadFailureTests(fresh));
    describe("damage and repair", () => damageTests(fresh));
    describe("garbage collection", () => garbageTests(fresh));
  });
}
