/** A short private key is a valid path. No directory is created for one in PEM form, and a member in an existing one logs no part of it. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { run } from "../../../src/cli/program.ts";
import { start, startMember } from "../../../src/index.ts";
import { freeUrl } from "../../support/ports.ts";

const pem = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" }).toString();
const FORMS = [pem, pem.replaceAll("\n", "\\n"), btoa(pem), pem.replace(/-.*-|\n/g, "")];
const NOTICE = /looks like the text of a key/;

function pathWith(t, text: string) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-key-dir-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, text), { recursive: true });
  return join(folder, text);
}

test("nothing is created for a path that is a key, or has a line break, a variable or a leading ~", async (t) => {
  const previous = process.cwd();
  t.after(() => process.chdir(previous));
  process.chdir(pathWith(t, "empty"));
  const message = /the path of the new data directory/;
  // biome-ignore lint/suspicious/noTemplateCurlyInString: an unexpanded variable
  for (const dataDir of [`./${pem}`, "data\n", "a/${DATA_DIR}/b", "~/data"]) {
    for (const shared of [false, true]) await assert.rejects(start({ dataDir, shared }), { code: "DATA_DIR", message });
    await assert.rejects(logOfMember(dataDir), { code: "DATA_DIR", message });
    for (const words of ["serve --data-dir", "dev --data-dir", "snapshot restore f --data-dir", "move --from a --to"]) {
      let output = "";
      const out = (text) => (output += text);
      assert.equal(await run([...words.split(" "), dataDir], { env: {}, out, err: out, isTTY: false }), 2, output);
      assert.match(output, message);
      assert.ok(!output.includes(pem.slice(30, 60)));
    }
  }
  assert.deepEqual(readdirSync("."), []);
});

function recorder() {
  const entries: unknown[] = [];
  const log = (...entry: unknown[]) => void entries.push(entry);
  const text = () => inspect(entries, { depth: null, maxArrayLength: null, maxStringLength: null });
  return { logger: { debug: log, info: log, warn: log, error: log }, log, text };
}

function assertHidden(log: string, text: string) {
  // A path can lose a repeated slash.
  for (const part of text.slice(30, 90).match(/[A-Za-z\d+]{6}/g) ?? assert.fail(text))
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
  const bin = join(import.meta.dirname, "../../../bin/quorate");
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
