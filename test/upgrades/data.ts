/**
 * Checks that the current code opens the data directories, backup and snapshot file of a release, and resumes the
 * work stored in them.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import * as api from "../../src/index.ts";
import { quorate } from "../cli/command.ts";
import { READER, ROOT, readKeys, type StoredKey } from "./contents.ts";
import { assertWhole, CLIENT, OPTIONS, openFixture, resumeAll } from "./fixture.ts";
import { CURRENT, ENGINES, LATEST } from "./releases.ts";
import { assertSealed, hasSeals, unseal } from "./seals.ts";
import { Server } from "./server.ts";

/** This release has no snapshot files, and its backups omit users and all keys that are attached to a lease. */
const FIRST_RELEASE = "e0cf9c7";
/** These releases do not mark the sessions of an embedded member's own process, so a restart cannot free their locks. */
const UNMARKED_SESSIONS = [FIRST_RELEASE, "597440a"];

async function assertPermissions({ url }: Server): Promise<void> {
  await using anonymous = await api.connect(url, CLIENT);
  await assert.rejects(anonymous.kv.get("public/greeting"), { code: "UNAUTHENTICATED" });
  await using reader = await api.connect(url, { ...CLIENT, user: READER });
  assert.equal((await reader.kv.get("public/greeting"))?.value, "hello");
  await assert.rejects(reader.kv.put("public/greeting", ""), { code: "PERMISSION_DENIED" });
  await assert.rejects(reader.kv.get("last"), { code: "PERMISSION_DENIED" });
}

function unleased(keys: readonly StoredKey[]): Record<string, string> {
  return Object.fromEntries(keys.filter(({ lease }) => lease === "0").map(({ key, valueHash }) => [key, valueHash]));
}

/** Gives the coordinator's ID and slots, which a restore must set aside, their original names. */
function beforeRestore(keys: readonly StoredKey[]): readonly StoredKey[] {
  assert.ok(!keys.some(({ key }) => /^txn\/(realm$|slot\/)/.test(key)));
  const original = (key: string) =>
    key.replace(/^txn\/restored\/\w+$/, "txn/realm").replace(/^txn\/restored\/\w+/, "txn");
  return keys.map((stored) => ({ ...stored, key: original(stored.key) }));
}

/**
 * Registers a test for each of the release's fixtures. Of a release before the latest, the gate opens only the Raft
 * directory, and resumes each scenario once. The rest runs the whole test.
 */
export function dataTests(release: string, tier: "gate" | "rest"): void {
  const isBrief = tier === "gate" && release !== LATEST;
  const withFixture = (name, title, check) => {
    if (!isBrief || name === "raft") void test(title, OPTIONS, (t) => check(t, openFixture(release, name)));
  };
  void describe(`data written by ${release}`, () => {
    for (const engine of ENGINES) {
      withFixture(engine, `opens the data directory of a ${engine} member`, async (t, { directory, contents }) => {
        await using server = await Server.create(join(directory, "data"));
        await server.start(CURRENT, [`--engine=${engine}`]);
        await assertPermissions(server);
        await using q = await api.connect(server.url, { ...CLIENT, user: ROOT });
        await assertWhole(q, contents);
        const runs = contents.runs.filter(({ name }) => !isBrief || !name.startsWith("snapshot-"));
        await resumeAll(t, q, { ...contents, runs });
        if (isBrief) return;

        // The log now has entries of both versions.
        const { revision } = await q.kv.put("last", "again");
        const keys = await readKeys(q, revision);
        await server.start(CURRENT);
        assert.deepEqual(await readKeys(q, revision), keys);
      });
    }

    withFixture("embedded", "opens the data directory of an embedded member", async (t, { directory, contents }) => {
      await using q = await api.start({ ...CLIENT, dataDir: join(directory, "data") });
      await assertWhole(q, contents);
      await resumeAll(t, q, contents, { hasSessions: UNMARKED_SESSIONS.includes(release) });
    });

    withFixture("backup", "restores a backup", async (t, { directory, contents }) => {
      await using server = await Server.create();
      await server.start(CURRENT);
      await server.cli(CURRENT, "restore", join(directory, "backup.jsonl"));
      const isComplete = release !== FIRST_RELEASE;
      if (isComplete) await assertPermissions(server);
      await using q = await api.connect(server.url, { ...CLIENT, ...(isComplete && { user: ROOT }) });
      assert.deepEqual(unleased(beforeRestore(await readKeys(q, 0))), unleased(contents.keys));
      await resumeAll(t, q, contents, { hasLeases: isComplete, isBackup: true });
    });

    if (release === FIRST_RELEASE) return;

    withFixture("snapshot-file", "restores a snapshot file", async (t, { directory, contents }) => {
      await using server = await Server.create(join(directory, "data"));
      const flags = [`--data-dir=${server.dataDir}`, `--initial-advertise-peer-urls=${server.peerUrl}`];
      const restored = await quorate(["snapshot", "restore", join(directory, "snapshot.db"), ...flags]);
      assert.equal(restored.code, 0, restored.stderr);
      await server.start(CURRENT);
      await assertPermissions(server);
      await using q = await api.connect(server.url, { ...CLIENT, user: ROOT });
      assert.deepEqual(unleased(beforeRestore(await readKeys(q, 0))), unleased(contents.keys));
      await resumeAll(t, q, contents);
    });

    if (!hasSeals(release)) return;

    withFixture("sealed", "opens a sealed directory only after unseal", async (t, { directory, contents }) => {
      const dataDir = join(directory, "data");
      await assertSealed(
        api.start({ dataDir }).then((q) => q.close()),
        "DATA_DIR",
      );
      await unseal("--data-dir", dataDir);
      await using q = await api.start({ ...CLIENT, dataDir });
      await assertWhole(q, contents);
      await resumeAll(t, q, contents);
    });
  });
}
