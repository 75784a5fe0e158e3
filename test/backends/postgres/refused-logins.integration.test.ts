/** Which refusals of a real server delay the next login for long. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open, until } from "./clients.ts";

describe("refused logins", { skip: missingPostgres(), timeout: 300_000 }, () => {
  let server: PostgresServer;
  before(async () => {
    const hba = ["host all quorate 127.0.0.1/32 trust", "host all +barred 127.0.0.1/32 reject"];
    server = await PostgresServer.start({ hba: [...hba, "host all all 127.0.0.1/32 scram-sha-256"] });
    await server.query("CREATE ROLE barred");
  });
  after(() => server?.stop());

  async function connect(stack: AsyncDisposableStack, user: string) {
    await server.query(`CREATE ROLE ${user} LOGIN SUPERUSER PASSWORD 'right'`);
    const proxy = stack.use(await FaultProxy.start(server.port));
    const url = `postgres://${user}:right@127.0.0.1:${proxy.port}/postgres`;
    const q = stack.use(await open(url, { sessionTtlMs: 25_000 }));
    const refuse = async (statement: string, message: RegExp) => {
      await server.query(statement);
      proxy.disconnect();
      await until(() => assert.rejects(q.kv.get("a", { timeoutMs: 1_000 }), { message }));
    };
    return { q, refuse };
  }

  for (const [cause, user, change, undo] of [
    ["NOLOGIN", "a", "ALTER ROLE a NOLOGIN", "ALTER ROLE a LOGIN"],
    ["pg_hba.conf", "b", "GRANT barred TO b", "REVOKE barred FROM b"],
  ]) {
    test(`a brief refusal by ${cause} does not cost the session`, async () => {
      await using stack = new AsyncDisposableStack();
      const { q, refuse } = await connect(stack, user);
      const hold = await q.lock(user).acquire(LIMIT);
      await refuse(change, /one login every 1000 ms/);
      await server.query(undo);
      await q.kv.get("a", LIMIT);
      await q.guard(hold).put(user, "", LIMIT);
      assert.equal(hold.signal.aborted, false);
    });
  }

  test("a wrong password is tried every 30 s, even if the role may not log in", async () => {
    await using stack = new AsyncDisposableStack();
    const { refuse } = await connect(stack, "c");
    await refuse("ALTER ROLE c NOLOGIN PASSWORD 'new'", /one login every 30000 ms/);
  });
});
