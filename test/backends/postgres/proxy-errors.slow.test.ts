/** Classifies the errors of poolers and proxies, as `pg` receives them from an imitation. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { classify, hadNoEffect, isOverLimit } from "../../../src/backends/postgres/connection/errors.ts";
import { diallerFor } from "../../../src/backends/postgres/connection/target.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { PoolerImitation } from "../../support/pooler-imitation.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open, until } from "./clients.ts";
import { PROXY_MESSAGES, TRANSIENT_MESSAGES } from "./proxy-messages.ts";

const CODES = {
  full: "UNAVAILABLE",
  outage: "UNAVAILABLE",
  credentials: "AUTH_FAILED",
  "no database": "INVALID_ARGUMENT",
  denied: "PERMISSION_DENIED",
};
const LOST = { code: "XX000", message: "DbHandler exited. Check logs for more information." };

describe("errors of poolers", { skip: missingPostgres(), timeout: 300_000 }, () => {
  let server: PostgresServer;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  /** Each refusal gets a new dialler, because one that was rejected waits before its next login. */
  function dialling(pooler, hasConnected: boolean) {
    return async (refusal) => {
      const dialler = await diallerFor(pooler.url);
      if (hasConnected) {
        pooler.admit();
        const { connection, opened } = dialler.dial();
        await opened;
        connection.end();
      }
      pooler.onLogin = () => refusal;
      return dialler.dial().opened.then(assert.fail, (error) => error);
    };
  }

  for (const [proxy, messages] of Map.groupBy(PROXY_MESSAGES, (each) => each.proxy)) {
    test(`${proxy} refuses a login of the store or of a participant`, async () => {
      using pooler = await PoolerImitation.start(server.port);
      await using participant = postgres("db", pooler.url);
      for (const refuse of [dialling(pooler, false), dialling(pooler, true)]) {
        for (const { meaning, code, message } of messages) {
          for (const each of proxy === "RDS Proxy" ? [code, "08000", "57P03"] : [code]) {
            const cause = await refuse({ code: each, message });
            const error = classify(cause, "the server");
            assert.deepEqual([error.code, isOverLimit(cause)], [CODES[meaning], meaning === "full"], message);
            assert.ok(error.message.includes(message), error.message);
          }
          const expected = meaning === "credentials" ? "UNAUTHENTICATED" : "UNAVAILABLE";
          await assert.rejects(participant.inDoubt(LIMIT), { code: expected }, message);
        }
      }
    });
  }

  test("after one login, a failed one is an outage whatever its code, unless it is rejected", async () => {
    using pooler = await PoolerImitation.start(server.port);
    const [first, later] = [dialling(pooler, false), dialling(pooler, true)];
    const codeAfter = async (refuse, code) => classify(await refuse({ code, message: "no" }), "the server").code;
    assert.equal(await codeAfter(first, "22023"), "INTERNAL");
    for (const code of ["22023", "42704", "42P01", "53100", "54000", "XX000", "XX001", "0A000", "P0001"])
      assert.equal(await codeAfter(later, code), "UNAVAILABLE", code);
    assert.equal(await codeAfter(later, "28P01"), "AUTH_FAILED");
    assert.equal(await codeAfter(later, "3D000"), "INVALID_ARGUMENT");
    assert.equal(await codeAfter(later, "42501"), "PERMISSION_DENIED");
  });

  test("PostgreSQL's own XX000 is internal, whatever its text", async () => {
    const raise = "DO $$BEGIN RAISE 'Max client connections reached' USING ERRCODE = 'XX000'; END$$";
    const error = await server.query(raise).catch((caught) => caught);
    assert.deepEqual([classify(error, "the server").code, isOverLimit(error)], ["INTERNAL", false]);
  });

  test("no XX000 proves that a write had no effect", () => {
    for (const { code, message } of TRANSIENT_MESSAGES.filter((each) => each.code === "XX000"))
      assert.equal(hadNoEffect(Object.assign(new Error(message), { code, severity: "FATAL" }), false), false, message);
  });

  test("a read that gets a proxy's XX000 is repeated, and a write has an unknown outcome", async () => {
    using pooler = await PoolerImitation.start(server.port);
    await using q = await open(pooler.url);
    const failNext = () => {
      let count = 0;
      pooler.onStatement = (request) => (request.includes("marker") && count++ === 0 ? LOST : undefined);
      return () => count;
    };
    failNext();
    await assert.rejects(q.kv.put("marker", "1"), { code: "OUTCOME_UNKNOWN", message: /DbHandler exited/ });
    const attempts = failNext();
    assert.deepEqual([(await q.kv.get("marker"))?.version, attempts()], [1, 2]);
  });

  test("a participant's commit that gets a proxy's error is unknown or repeated, and never refused", async () => {
    using pooler = await PoolerImitation.start(server.port, false);
    await using db = postgres("db", pooler.url);
    await server.query("CREATE TABLE t (id int)");
    const failures = [LOST, { code: "58000", message: "error receiving data from server" }];
    for (const [at, failure] of failures.entries()) {
      const [alone, prepared] = [await db.begin(`a${at}`, LIMIT), await db.begin(`b${at}`, LIMIT)];
      for (const { handle } of [alone, prepared]) await handle.query("INSERT INTO t VALUES (1)");
      await prepared.prepare(LIMIT);
      let left = 2;
      pooler.onStatement = (request) => (request.includes("COMMIT") && left-- > 0 ? failure : undefined);
      await assert.rejects(alone.commitAlone(LIMIT), { code: "OUTCOME_UNKNOWN" });
      await db.commit(`b${at}`, LIMIT);
      assert.ok(left < 0);
    }
    assert.equal((await server.query("TABLE t")).length, 4);
  });

  test("a worker outlasts refused logins, and a call that times out quotes the proxy", async () => {
    using pooler = await PoolerImitation.start(server.port);
    await using q = await open(pooler.url);
    const type = q.tasks.define("double", (n: number) => 2 * n);
    type.start();
    assert.equal(await (await type.submit(1)).result(LIMIT), 2);
    pooler.onLogin = () => ({ code: "XX000", message: "Tenant or user not found" });
    pooler.disconnect();
    const expected = { code: "TIMEOUT", message: /Tenant or user not found/ };
    await until(() => assert.rejects(q.kv.get("a", { timeoutMs: 500 }), expected));
    pooler.admit();
    assert.equal(await (await type.submit(2)).result(LIMIT), 4);
  });
});
