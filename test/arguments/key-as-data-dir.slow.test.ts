/** A short private key is a valid path. A member that gets one as its data directory starts, and logs no part of it. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { start, startMember } from "../../src/index.ts";
import { freeUrl } from "../support/ports.ts";

const pem = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" }).toString();
const FORMS = [pem, pem.replaceAll("\n", "\\n"), btoa(pem), pem.replace(/-.*-|\n/g, "")];
const NOTICE = /looks like the text of a key/;

function pathWith(t, text: string) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-key-dir-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  return join(folder, text);
}

function recorder() {
  const entries: unknown[] = [];
  const log = (...entry: unknown[]) => void entries.push(entry);
  const text = () => inspect(entries, { depth: null, maxArrayLength: null, maxStringLength: null });
  return { logger: { debug: log, info: log, warn: log, error: log }, log, text };
}

function assertHidden(log: string, text: string) {
  // A path can lose a repeated slash.
  for (const part of text.slice(30, 90).match(/[A-Za-z\d+]{10}/g) ?? assert.fail(text))
    assert.ok(!log.includes(part), log);
  assert.match(log, NOTICE);
}

for (const shared of [false, true]) {
  test(`start() with shared: ${shared} keeps the data and hides the key, also in status()`, async (t) => {
    const [dataDir, { logger, log, text }] = [pathWith(t, pem), recorder()];
    for (const expected of [undefined, "kept"]) {
      await using q = await start({ dataDir, shared, logger });
      assert.equal((await q.kv.get("key"))?.value, expected);
      await q.kv.put("key", "kept");
      log(q.status());
    }
    assertHidden(text(), pem);
  });
}

async function logOfMember(dataDir: string) {
  const [peerUrls, { logger, text }] = [[await freeUrl()], recorder()];
  const member = await startMember({
    name: "a",
    dataDir,
    logger,
    listenClientUrls: [],
    advertiseClientUrls: [],
    listenPeerUrls: peerUrls,
    initialAdvertisePeerUrls: peerUrls,
    initialCluster: [{ name: "a", peerUrls }],
    initialClusterState: "new",
    initialClusterToken: "a",
  });
  await member.stop();
  return text();
}

test("startMember() hides the key, and logs an ordinary path", async (t) => {
  for (const text of FORMS) assertHidden(await logOfMember(pathWith(t, text)), text);
  const log = await logOfMember(pathWith(t, "ordinary-data"));
  assert.match(log, /ordinary-data/);
  assert.doesNotMatch(log, NOTICE);
});

test("quorate serve hides the key", async (t) => {
  const [client, peer] = [await freeUrl(), await freeUrl()];
  const flags = [`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`, `--listen-peer-urls=${peer}`];
  const bin = join(import.meta.dirname, "../../bin/quorate");
  const child = spawn(process.execPath, [
    bin,
    "serve",
    `--data-dir=${pathWith(t, pem)}`,
    "--log-level=debug",
    ...flags,
  ]);
  t.after(() => child.kill("SIGKILL"));
  let log = "";
  child.stderr.on("data", (chunk) => {
    log += chunk;
    if (log.includes("is ready for clients") && !child.killed) child.kill();
  });
  assert.deepEqual(await once(child, "close"), [0, null], log);
  assertHidden(log, pem);
});
