/** Tests the report on every kind of stored value, on PostgreSQL's inbox, and through the CLI. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as postgres from "../../../src/backends/postgres/index.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import { encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { quorate } from "../../cli/command.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { plantInMessages, plantInTasks, Secrets } from "./planted-secrets.ts";
import { oldCodec, rotatedCodec } from "./sample-keys.ts";

const PATIENT = { sessionTtlMs: 120_000, timeoutMs: 60_000, connectTimeoutMs: 60_000 };
const plainIn = ({ types }) => types.reduce((sum, { plain }) => sum + plain, 0);

test("the report on PostgreSQL", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const url = server.connectionString;
  await using q = await postgres.connect(url, PATIENT);
  for (const plant of [plantInTasks, plantInMessages]) await plant(q, new Secrets().of, { codec: oldCodec });

  await t.test("nothing that an encrypting client stores counts as plain or unknown", async () => {
    const { steps } = await encryptionReport(q);
    assert.deepEqual(
      steps.filter(({ action, safe }) => safe !== (action === "require-encryption")),
      [],
    );
  });

  await t.test("each value counts as plain without its header", async () => {
    const { kvs } = await q.store.range(rangeRequest("queue/", { rangeEnd: "u" }));
    let count = 0;
    for (const [at, { key, value }] of kvs.entries()) {
      for (const { index } of value.matchAll(/(?<=^|\n|\$quorate\.text\\?":\\?")quorate\.enc:/g)) {
        const changed = kvs.with(at, { ...kvs[at], value: `${value.slice(0, index)}Q${value.slice(index + 1)}` });
        const page = { kvs: changed.filter((kv) => kv.key.startsWith(key.split("//")[0])), more: false };
        const store = { clock: q.store.clock, range: async () => page };
        assert.equal(plainIn(await encryptionReport({ store })), 1, `${key} at ${index}`);
        count++;
      }
    }
    assert.ok(count > 80, `${count} values`);
  });

  await t.test("rows in the inbox are counted", async () => {
    const pool = server.pool();
    const client = await pool.connect();
    try {
      await client.query("BEGIN");
      const tx = q.inTransaction(client);
      for (const [name, options] of Object.entries({ "in-a": { codec: rotatedCodec }, "in-b": {} })) {
        await tx.submit(q.tasks.type(name, options), "x".repeat(300_000));
        await tx.send(q.queue(name, options), "x", { key: "k" });
      }
      await client.query(`SELECT quorate.submit('in-b', '{"after":[],"writes":1}')`);
      await client.query("UPDATE quorate.inbox SET retry_at = 'infinity'; COMMIT");
    } finally {
      client.release();
      await pool.end();
    }
    const types = (await encryptionReport(q)).types.filter(({ location }) => location.includes("/in-"));
    assert.deepEqual(
      types.map((type) => Object.values(type).join(" ")),
      ["queue/in-a 0 1", "queue/in-b 1 0", "task/in-a 0 1", "task/in-b 2 0"],
    );
  });

  await t.test("key-usage --check succeeds only for a safe step", async () => {
    for (const [args, code, output] of [
      [["require-encryption=task/in-a", "--report"], 0, /\ntask\/in-b\t2\t0\n.*=task\/in-a\tsafe/s],
      [["remove-key=old", "-w", "json"], 1, /"target": ?"old:\w{8}",\s*"safe": ?false/],
      [["remove-key=old"], 1, /\tblocked\t.*To take a blocked step:.*\n- Wait for tasks.*keepMs/s],
      [["remove-key=ol"], 1, /no trace/],
      [["old"], 2, /give remove-key=ID/],
    ] as const) {
      const result = await quorate([
        "key-usage",
        "--check",
        ...args,
        `--endpoints=${url}`,
        "--command-timeout=60s",
        "--dial-timeout=60s",
      ]);
      assert.match(result.stdout + result.stderr, output);
      assert.equal(result.code, code);
    }
  });
});
