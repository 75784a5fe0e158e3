import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { sealPostgres } from "../../../src/cli/seal/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { until } from "../../upgrades/scenarios/scenario.ts";
import { moving, quorate } from "./support.ts";

test("a dry run checks privileges, and readers notice a seal", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const warnings: string[] = [];
  process.on("warning", ({ message }) => warnings.push(message));
  const owner = (schema) => `${server.connectionString}?schema=${schema}`;
  const guest = (schema) => `${owner(schema)}&user=guest`;
  for (const schema of ["a", "c"]) {
    await using q = await connect(owner(schema));
    await q.kv.put("k", "v");
  }
  await server.query("CREATE ROLE guest LOGIN");
  await quorate(["migrate", "--endpoints", owner("a"), "--grant", "guest"]);
  await using reader = await connect(guest("a"));

  const dryRun = async (from, to) => (await quorate(moving(from, to, "--dry-run"))).stderr;
  assert.match(await dryRun(guest("a"), owner("b")), /guest cannot seal/);
  assert.match(await dryRun(owner("a"), guest("b")), /GRANT CREATE ON DATABASE \S+ TO guest/);
  await server.query("CREATE SCHEMA b");
  assert.match(await dryRun(owner("a"), guest("b")), /GRANT USAGE, CREATE ON SCHEMA b TO guest/);
  await server.query("GRANT USAGE, CREATE ON SCHEMA b TO guest");
  assert.doesNotMatch(warnings.join(), /sealed/);

  const { stdout, stderr } = await quorate(moving(owner("a"), guest("b")));
  assert.match(stdout, /replica links.*--grant.*schema's name in SQL/s, stderr);
  await until("the reader warns", async () => {
    assert.equal((await reader.kv.get("k"))?.value, "v");
    assert.match(warnings.join(), /"a" is sealed.*schema=b/);
  });

  await sealPostgres({ url: owner("c"), text: "c", options: {} }, { moveId: "m", target: "d", isFinished: false });
  await (await connect(owner("c"))).close();
  assert.match(warnings.join(), /"c" is sealed/);
});
