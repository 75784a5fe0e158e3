/** Prisma's URLs end with `?schema=public`, and its migrations drop the tables there that it does not know. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { run } from "../../../src/cli/program.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const open = (url, options = {}) => connect(url, { connectTimeoutMs: 60_000, timeoutMs: 60_000, ...options });

async function quorate(...words) {
  let stderr = "";
  const err = (text) => void (stderr += text);
  const code = await run(words, { env: {}, stdin: Readable.from([]), out: () => undefined, err, isTTY: false });
  return `${code} ${stderr}`;
}

test("?schema=public opens an existing store, but creates none", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const url = `${server.connectionString}?schema=public`;
  await assert.rejects(open(url), { code: "INVALID_ARGUMENT", message: /Prisma.*the option `schema`/ });
  for (const flags of [[], ["--print"]])
    assert.match(await quorate("migrate", "--endpoints", url, "--dial-timeout=60s", ...flags), /^2 .*Prisma.*--schema/);
  assert.deepEqual(await server.query("SELECT FROM pg_class WHERE relnamespace = 'public'::regnamespace"), []);

  await using chosen = await open(url, { schema: "public" });
  await chosen.kv.put("k", "kept");
  await using existing = await open(url);
  assert.equal((await existing.kv.get("k")).value, "kept");
});
