/** `quorate incidents` on PostgreSQL, with the rows of the inbox. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KEY_IS_FULL } from "../../../src/backends/postgres/inbox/waiting-rows.ts";
import { connect } from "../../../src/backends/postgres/index.ts";
import { quorate } from "../../cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

test("undeliverable rows are incidents, and rows behind a limit are notes", { skip: missing(POSTGRES) }, async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  const url = server.connectionString;
  const q = stack.use(await connect(url, { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 600_000 }));
  q.tasks.define("mail", () => 1).start();
  const full = q.tasks.define("full", () => 1, { maxLength: 1 });
  full.start();
  await full.submit(null, { delayMs: 3_600_000 });
  await server.query(`INSERT INTO quorate.inbox (name, item_id, version, options, created)
    SELECT name, gen_random_uuid(), version, options::jsonb, now() - interval '2 minutes' FROM (VALUES
      ('mail', 1, '{"priority": 99}'), ('mial', 1, NULL), ('mial', 1, NULL), (E'later\\x1b[2J', 2, NULL),
      ('full', 1, NULL)) rows (name, version, options);
    INSERT INTO quorate.inbox (name, problem, retry_at) VALUES ('keyed', '${KEY_IS_FULL} 1', 'infinity');
    INSERT INTO quorate.inbox (name, created) VALUES ('recent', now() + interval '1 hour')`);
  await eventually(
    "two rows have a problem",
    async () => {
      assert.equal((await server.query("SELECT FROM quorate.inbox WHERE problem IS NOT NULL")).length, 2);
    },
    { withinMs: 15_000 },
  );

  const run = (...flags) => quorate(["incidents", "--command-timeout", "1m", "--endpoints", url, ...flags]);
  const [json, text] = await Promise.all([run("-w", "json"), run()]);
  const { incidents, notes, unknown } = JSON.parse(json.stdout);
  const summary = ({ kind, type, count }) => `${kind} ${type} ${count}`;
  assert.deepEqual(incidents.map(summary), ["inbox mail 1", "inbox mial 2", "inbox later\x1b[2J 1"]);
  assert.deepEqual([notes.map(summary), unknown], [["inbox full 1", "inbox keyed 1"], []]);
  assert.match(incidents[0].cause, /priority/);
  assert.deepEqual([json.code, text.code], [1, 1]);
  assert.match(text.stdout, /^Incident: Task type mial has 2 undeliverable rows in "quorate".inbox, such as row 2\.$/m);
  assert.ok(!text.stdout.includes("\x1b"));

  await server.query("DELETE FROM quorate.inbox WHERE name NOT IN ('full', 'keyed')");
  const { code, stdout } = await run();
  assert.equal(code, 0);
  assert.match(stdout, /^No incidents\.\nNote: Task type full has 1 waiting row/);
});
