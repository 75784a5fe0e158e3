/** No planted secret is in a data directory, backup or dump. The control runs find each one. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as postgres from "../../../src/backends/postgres/index.ts";
import { connect, start } from "../../../src/index.ts";
import { keyUsage } from "../../../src/integrations/encryption/index.ts";
import { quorate } from "../../cli/command.ts";
import { freeUrl } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { plantInMessages, plantInTasks, Secrets } from "./planted-secrets.ts";
import { oldCodec, rotatedCodec } from "./sample-keys.ts";

const PATIENT = { sessionTtlMs: 120_000, timeoutMs: 60_000, connectTimeoutMs: 60_000 };
const cli = (url, ...args) => quorate([...args, `--endpoints=${url}`, "--command-timeout=60s", "--dial-timeout=60s"]);

function filesIn(folder) {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return Buffer.concat(files.map(({ parentPath, name }) => readFileSync(join(parentPath, name))));
}

function temporaryFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-secrets-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

async function backupOf(t, url) {
  const file = join(temporaryFolder(t), "backup.jsonl");
  const { code, stderr } = await cli(url, "backup", file);
  assert.equal(code, 0, stderr);
  return readFileSync(file);
}

for (const isEncrypted of [true, false]) {
  const options = isEncrypted ? { codec: oldCodec } : {};
  const title = isEncrypted ? "no secret is" : "without encryption, every secret is";

  const plant = async (q, keyless) => {
    const secrets = new Secrets();
    const secret = secrets.of;
    await Promise.all([plantInTasks(q, secret, options), plantInMessages(q, secret, options)]);
    const writes = await Promise.allSettled([
      keyless.tasks.type("idle").submit(secret("keylessInput")),
      keyless.tasks.type("idle").submitAll([{ input: secret("keylessBulkInput") }]),
      keyless.tasks.type("idle").handle("new").send("note", secret("keylessNote")),
      keyless.schedules.put("other", { cron: "0 0 1 1 *", task: "idle", input: secret("keylessSchedule") }),
      keyless.queue("mail").send(secret("keylessMessage")),
      keyless.topic("news").publish(secret("keylessEvent")),
    ]);
    for (const { reason } of writes) assert.equal(reason?.code, isEncrypted ? "ENCRYPTION_KEY_MISSING" : undefined);
    const check = (bytes) => assert.deepEqual(secrets.foundIn(bytes), isEncrypted ? [] : [...secrets.planted].sort());
    return { secret, check };
  };

  test(`${title} in a member's data directory or backup`, async (t) => {
    const [dataDir, url] = [temporaryFolder(t), await freeUrl()];
    await using q = await start({ dataDir, listenClientUrls: [url], sessionTtlMs: PATIENT.sessionTtlMs });
    await using keyless = await connect(url, PATIENT);
    const { secret, check } = await plant(q, keyless);
    for (const command of isEncrypted ? ["task submit idle", "queue send mail"] : []) {
      const { stderr } = await cli(url, ...command.split(" "), JSON.stringify(secret("commandInput")));
      assert.match(stderr, /is encrypted, and accepts no plain text/);
    }
    check(await backupOf(t, url));
    await keyless.close();
    await q.close();
    check(filesIn(dataDir));
  });

  test(`${title} in a PostgreSQL dump or backup`, { skip: missing(POSTGRES) }, async (t) => {
    const server = await PostgresServer.start();
    t.after(() => server.stop());
    const url = server.connectionString;
    await using q = await postgres.connect(url, PATIENT);
    await using keyless = await postgres.connect(url, PATIENT);
    const { secret, check } = await plant(q, keyless);
    const inTransaction = async (work) => {
      const pool = server.pool();
      const client = await pool.connect();
      try {
        await client.query("BEGIN");
        const result = await work(q.inTransaction(client));
        // Keeps the rows in the inbox.
        await client.query("UPDATE quorate.inbox SET retry_at = 'infinity'; COMMIT");
        return result;
      } finally {
        client.release();
        await pool.end();
      }
    };
    const completing = q.tasks.define(
      "sql",
      (_, task) => inTransaction((tx) => tx.complete(task, secret("completion"))),
      options,
    );
    await using _worker = completing.start();
    assert.equal(await (await completing.submit(0)).result(), secret("completion"));
    const rotated = isEncrypted ? { codec: rotatedCodec } : {};
    await inTransaction(async (tx) => {
      await tx.submit(q.tasks.type("inbox", rotated), secret("inboxInput"));
      await tx.send(q.queue("inbox", rotated), secret("inboxMessage"));
    });
    check(execFileSync(server.program("pg_dump"), [url], { maxBuffer: 2 ** 28 }));
    check(await backupOf(t, url));
    if (!isEncrypted) return assert.deepEqual(await keyUsage(keyless), []);
    const { stdout, stderr } = await cli(url, "key-usage");
    assert.match(
      stdout,
      /^new\t2\tqueue\/inbox, task\/inbox\nold\t\d+\tqueue\/mail, .*schedule.*task\/flow/,
      stdout + stderr,
    );
  });
}
