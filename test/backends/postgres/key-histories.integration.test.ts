/** The plans and the model of `test/jobs/histories`, with overlapping SQL transactions. `QUORATE_SEEDS=start:count` selects other seeds. */
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { checkSeed } from "../../jobs/histories/check.ts";
import { seeds } from "../../jobs/histories/plan.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema } from "./inbox-fixture.ts";

describe("the history of a key on PostgreSQL", { skip: missing(POSTGRES), concurrency: 3 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start({ settings: { fsync: "off" } })));
  after(() => server?.stop());

  for (const seed of seeds(3)) {
    test(`follows the order of its commits with seed ${seed}`, async (t) => {
      const { q, pool, open } = await openSchema(t, server.connectionString);
      // A worker that loses its session on a loaded machine could still call a step.
      const workers = await open(server.connectionString, { sessionTtlMs: 120_000 });
      const begin = async () => {
        const client = await pool.connect();
        await client.query("BEGIN");
        const end = (statement: string) => client.query(statement).finally(() => client.release());
        return { tx: q.inTransaction(client), end };
      };
      await checkSeed(seed, { q, sleep, connect: async () => ({ q: workers }), begin });
    });
  }
});
