/** Checks that the view of tasks reads the keys that each release has written. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { prefixEnd, rangeRequest } from "../../src/client/kv/requests.ts";
import { start } from "../../src/index.ts";
import { open } from "../backends/postgres/clients.ts";
import { assertAgrees } from "../backends/postgres/views-support.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { CLIENT, openFixture } from "./fixture.ts";
import { releases } from "./releases.ts";
import { INPUTS } from "./scenarios/failed-cleanups.ts";
import { LARGE } from "./scenarios/large-steps.ts";
import { VALUE } from "./scenarios/typed-values.ts";

/** The view shows a date, bigint, map, set or bytes as JSON. */
const SHOWN_VALUE = { at: "1970-01-01T00:00:00.001Z", cents: String(2n ** 70n), tags: [["a", ["NaN"]]], file: "AQ==" };

test("the view of tasks agrees with status()", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  for (const release of releases()) {
    await t.test(release, async () => {
      const {
        directory,
        contents: { revision },
      } = openFixture(release, "embedded");
      await using source = await start({ ...CLIENT, dataDir: join(directory, "data") });
      const { kvs } = await source.store.range(rangeRequest("task/", { rangeEnd: prefixEnd("task/"), revision }));
      await using q = await open(server.connectionString, { schema: release });
      // Without their leases, the keys stay as they are.
      await server.query(
        `INSERT INTO "${release}".kv SELECT unnest($1::bytea[]), 1, 1, unnest($2::bigint[]), 0, unnest($3::bytea[])`,
        [
          kvs.map(({ key }) => Buffer.from(key, "latin1")),
          kvs.map(({ version }) => version),
          kvs.map(({ value }) => Buffer.from(value, "latin1")),
        ],
      );
      const rows = await server.query(`TABLE "${release}".inspect_tasks`);
      assert.ok(rows.length > 0);
      assert.equal(rows.length, kvs.filter(({ key }) => key.includes("//t/")).length);
      for (const row of rows) {
        // Without the key, the view shows an error's ciphertext, and status() a placeholder.
        const error = row.error?.replace(/^quorate\.enc:1:(\w+):.*/, '[encrypted with the key "$1"]') ?? null;
        if (row.type === "embedded-large-steps") {
          // The view omits an input over 1.3 MB from continueWith(), as its page says.
          assert.equal(row.input, null);
          row.input = LARGE;
        }
        if (row.type === "embedded-failed-cleanups" || (row.type === "embedded-shared-refunds" && row.id === "owed")) {
          // It also omits the input of a task whose cleanup has failed.
          assert.equal(row.input, null);
          row.input = row.type === "embedded-failed-cleanups" ? INPUTS[row.id] : row.id;
        }
        if (row.type === "embedded-typed-values") {
          const holding = (input) => ({
            input,
            result: row.id === "done" ? { input, step: input, doubled: 42 } : null,
          });
          assert.deepEqual({ input: row.input, result: row.result }, holding(SHOWN_VALUE));
          Object.assign(row, holding(VALUE));
        }
        if (row.type === "embedded-registered-classes") {
          // The JSON of this class is a bigint.
          assert.equal(row.input, "5");
          row.input = 5n;
        }
        if (row.type === "embedded-reactions-digest") {
          // The collected items are bigints.
          assert.deepEqual(row.input, ["1", "2"]);
          row.input = [1n, 2n];
        }
        await assertAgrees(q, { ...row, error });
      }
    });
  }
});
