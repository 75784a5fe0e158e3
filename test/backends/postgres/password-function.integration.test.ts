/** A pool's password function: the manual's example, a URL that displaces it, and its exceptions. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { inspect } from "node:util";
import { compileFunction } from "node:vm";
import pg from "pg";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { codeOn } from "../../manual/page.ts";
import { freePorts } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { LIMIT, open, until, warningsWith, watchPrefix } from "./clients.ts";

const SECRET = "s3cret";

function isRedacted(error) {
  assert.doesNotMatch(inspect(error, { depth: null, showHidden: true }), new RegExp(SECRET));
  assert.match(error.message, /the password function threw (SyntaxError|a value of type object)/);
  assert.equal(error.code, "UNAVAILABLE");
  return true;
}

describe("a PostgreSQL password function", { skip: missing(POSTGRES) }, () => {
  let server: PostgresServer;
  const login = (password) => ({ host: "127.0.0.1", port: server.port, user: "app", database: "postgres", password });
  before(async () => {
    server = await PostgresServer.start({ hba: ["host all app 127.0.0.1/32 scram-sha-256"] });
    await server.query(`CREATE ROLE app LOGIN PASSWORD '${SECRET}'; GRANT CREATE ON DATABASE postgres TO app`);
  });
  after(() => server?.stop());

  test("works as in the manual, without a warning", async () => {
    using warnings = warningsWith("QUORATE_POSTGRES_PARAMETER");
    const { text } = codeOn("docs/postgres/operations.md").find(({ source }) =>
      source.text.includes("password:"),
    ).source;
    const body = text
      .replace(/^import .*/gm, "")
      .replace("5432", String(server.port))
      .replace("shop", "postgres");
    const run = compileFunction(`return (async () => { ${body} })()`, ["pg", "connect", "readFileSync"]);
    await run(
      pg,
      (pool) => open(pool, { schema: "shop" }),
      () => `${SECRET}\n`,
    );
    assert.equal((await server.query("SELECT FROM shop.kv WHERE key = 'greeting'")).length, 1);
    assert.deepEqual(warnings.messages, []);
  });

  test("causes a warning beside a URL, whose password still applies", async () => {
    using warnings = warningsWith("QUORATE_POSTGRES_PARAMETER");
    const connectionString = `postgres://app:${SECRET}@127.0.0.1:${server.port}/postgres`;
    await using _q = await open(new pg.Pool({ connectionString, password: () => "wrong" }), { schema: "shop" });
    assert.match(warnings.messages.join(), /never calls if connectionString is set/);
  });

  test("causes that warning in a participant too", async () => {
    // A process emits the warning only once.
    for (const source of ["options", "new pg.Pool(options)"]) {
      const program = `import pg from "${import.meta.resolve("pg")}";
        import { postgres } from "${import.meta.resolve("../../../src/transactions/databases/postgres/postgres.ts")}";
        process.on("warning", ({ message }) => console.log(message));
        const options = { connectionString: "${server.connectionString}", password: () => "" };
        postgres("db", ${source});`;
      assert.match(
        await output(process.execPath, ["--no-warnings", "--input-type=module", "-e", program]),
        /never calls/,
      );
    }
  });

  for (const [how, password] of [
    ["throws", () => JSON.parse(SECRET)],
    ["rejects with an object", () => Promise.reject({ message: SECRET })],
  ] as const) {
    test(`reveals nothing to the store's caller if it ${how}`, async () => {
      for (const host of ["127.0.0.1", "127.0.0.1,127.0.0.1"])
        await assert.rejects(open(new pg.Pool({ ...login(password), host })), isRedacted);
    });

    test(`reveals nothing to a participant's caller if it ${how}`, async () => {
      const pool = new pg.Pool(login(password));
      for (const source of [login(password), pool]) {
        await using db = postgres("db", source);
        await assert.rejects(db.begin("t", LIMIT), isRedacted);
        await assert.rejects(db.inDoubt(LIMIT), isRedacted);
      }
      await assert.rejects(pool.query("SELECT 1"), { message: new RegExp(SECRET) });
      assert.equal(pool.options.password, password);
    });
  }

  test("logs a participant in, and is not blamed for other failures", async (t) => {
    const pool = new pg.Pool(login(({ user }) => (user === "app" ? SECRET : "")));
    t.after(() => pool.end());
    await using db = postgres("db", pool);
    assert.deepEqual(await db.inDoubt(LIMIT), []);
    for (const password of [SECRET, () => SECRET]) {
      await using own = postgres("db", login(password));
      assert.deepEqual(await own.inDoubt(LIMIT), []);
    }
    await using rejected = postgres("db", new pg.Pool(login(() => "wrong")));
    await assert.rejects(rejected.inDoubt(LIMIT), { code: "UNAUTHENTICATED" });
    const [port] = await freePorts(1);
    await using unreachable = postgres("db", new pg.Pool({ ...login(() => SECRET), port }));
    await assert.rejects(unreachable.inDoubt(LIMIT), /unreachable: connect ECONNREFUSED/);
  });

  test("reveals nothing in the log of a running client, which recovers", async () => {
    let isBroken = false;
    const entries = [];
    const log = (...entry) => void entries.push(inspect(entry, { depth: null }));
    const pool = new pg.Pool(login(() => (isBroken ? JSON.parse(SECRET) : SECRET)));
    await using q = await open(pool, { schema: "shop", logger: { debug: log, info: log, warn: log, error: log } });
    await watchPrefix(q, "key").ready;
    isBroken = true;
    await server.query("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'app'");
    const reading = q.kv.get("key");
    await until(() => assert.match(entries.join(), /the password function threw SyntaxError/));
    isBroken = false;
    await reading;
    await until(() => assert.ok(q.store.isListening));
    assert.doesNotMatch(entries.join(), new RegExp(SECRET));
  });
});
