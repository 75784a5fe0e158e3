/** Tests that each connection parameter is honoured, refused or named in a warning, wherever Quorate takes a URL. */
import assert from "node:assert/strict";
import { createPrivateKey, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { after, before, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { getCACertificates, setDefaultCACertificates, TLSSocket } from "node:tls";
import { inspect } from "node:util";
import pg from "pg";
import { parse } from "pg-connection-string";
import { diallerFor } from "../../../src/backends/postgres/connection/target.ts";
import { issueCertificate } from "../../../src/shared/node/certificates.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { fromNpm } from "../../support/install.ts";
import { freePorts } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { runWithPeer } from "../old-peer.ts";
import { exercise, LIMIT, open, until, warningsWith } from "./clients.ts";
import { succeeds } from "./run-cli.ts";

const LOWEST_PG = fromNpm("the lowest supported pg", ["pg@8.11.0"]);
const issuer = issueCertificate({ commonName: "CA", days: 2, isCa: true });
const ca = issuer.cert;
const identity = issueCertificate({ commonName: "mutual", days: 2, issuer });
const own = issueCertificate({ commonName: "db", hosts: ["127.0.0.1"], days: 2, issuer });
const IS_ENCRYPTED = "(SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid())";

/** Evaluates an SQL expression on a connection of the store. */
async function inStore(target, expression = IS_ENCRYPTED, tls?) {
  const { connection, opened } = (await diallerFor(target, tls)).dial();
  const keepAlive = setInterval(() => undefined, 1_000);
  try {
    await opened;
    return (await connection.query(`SELECT ${expression}::text`))[0][0];
  } finally {
    clearInterval(keepAlive);
    connection.destroy();
  }
}

async function inParticipant(source, expression = IS_ENCRYPTED) {
  await using db = postgres("db", source);
  const branch = await db.begin(randomUUID(), LIMIT);
  const { rows } = await branch.handle.query(`SELECT ${expression}::text AS value`);
  await branch.rollback(LIMIT);
  return rows[0].value;
}

const inPool = (connectionString, expression) => inStore(new pg.Pool({ connectionString }), expression);
const EVERYWHERE = [inStore, inPool, inParticipant];

async function inOwnPool(options, expression?) {
  const pool = new pg.Pool(typeof options === "string" ? { connectionString: options } : options);
  try {
    return await inParticipant(pool, expression);
  } finally {
    await pool.end();
  }
}
const WITH_OPTIONS = [(options, expression?) => inStore(new pg.Pool(options), expression), inOwnPool];

async function assertRefused(attempt, message) {
  const error = await attempt.catch((caught) => caught);
  assert.equal(error.code, "INVALID_ARGUMENT", `${message}: ${inspect(error)}`);
  assert.match(error.message, message);
  assert.doesNotMatch(inspect(error), /s3cret/);
}

async function warningsOf(run) {
  await setImmediate();
  using warnings = warningsWith("QUORATE_POSTGRES_PARAMETER");
  await run();
  await setImmediate();
  const text = warnings.messages.join("\n");
  assert.doesNotMatch(text, /s3cret/);
  return text;
}

describe("PostgreSQL connection parameters", { skip: missing(POSTGRES), timeout: 600_000 }, () => {
  let server: PostgresServer;
  let folder: string;
  let verified: string;
  const url = (query, user = "app") => `postgres://${user}:s3cret@127.0.0.1:${server.port}/postgres?${query}`;
  const listOf = (...ports) => `postgres://app:s3cret@${ports.map((port) => `127.0.0.1:${port}`).join(",")}/postgres`;
  const login = () => ({ host: "127.0.0.1", port: server.port, user: "app", password: "s3cret", database: "postgres" });

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), "quorate-postgres-url-"));
    verified = `sslmode=verify-full&sslrootcert=${folder}/ca`;
    const locked = createPrivateKey(identity.key).export({
      type: "pkcs8",
      format: "pem",
      cipher: "aes-256-cbc",
      passphrase: "s3cret",
    });
    for (const [name, pem] of Object.entries({ ca, cert: identity.cert, locked }))
      writeFileSync(join(folder, name), pem);
    server = await PostgresServer.start({
      files: { "server.crt": own.cert, "server.key": own.key, "ca.crt": ca },
      hba: [
        "host all app 127.0.0.1/32 scram-sha-256",
        "host all plain 127.0.0.1/32 password",
        "host all hashed 127.0.0.1/32 md5",
        "host all trusted 127.0.0.1/32 trust",
        "hostssl all mutual 127.0.0.1/32 cert",
      ],
      settings: { ssl: "on", ssl_ca_file: "ca.crt" },
    });
    await server.query(`CREATE ROLE app LOGIN PASSWORD 's3cret'; CREATE ROLE plain LOGIN PASSWORD 's3cret';
      SET password_encryption = md5; CREATE ROLE hashed LOGIN PASSWORD 's3cret'; CREATE ROLE trusted LOGIN;
      CREATE ROLE mutual LOGIN; GRANT CREATE ON DATABASE postgres TO app`);
  });
  after(async () => {
    rmSync(folder, { recursive: true, force: true });
    await server?.stop();
  });

  test("honoured parameters take effect without a warning", async () => {
    const setting = (name) => `current_setting('${name}')`;
    const cases = [
      [url("ssl=false"), "false"],
      [url("ssl=no-verify"), "true"],
      [url(`${verified}&sslaccept=strict&supa=base-pooler.x&pool=true&connect_timeout=15`), "true"],
      [url("sslmode=require&uselibpqcompat=true"), "true"],
      [url(`${verified}&channel_binding=require`), "true"],
      [url("channel_binding=prefer&pgbouncer=true&gssencmode=disable&query_timeout=0"), "false"],
      [url(`${verified}&sslcert=${folder}/cert&sslkey=${folder}/locked&sslpassword=s3cret`, "mutual"), "true"],
      [url("application_name=a%26b"), "a&b", setting("application_name")],
      [url("options=-c%20work_mem%3D7MB"), "7MB", setting("work_mem")],
    ];
    for (const [target, expected, expression] of cases) {
      for (const evaluate of EVERYWHERE) {
        assert.equal(
          await warningsOf(async () => assert.equal(await evaluate(target, expression), expected, target)),
          "",
        );
      }
    }
  });

  test("required channel binding refuses every other login, and sends no password", async (t) => {
    const sent = ["password", "sendSASLInitialResponseMessage"].map((name) => {
      const original = pg.Connection.prototype[name];
      const open = [];
      t.mock.method(pg.Connection.prototype, name, function (...args) {
        if (this.stream.writable) open.push(name);
        return original.apply(this, args);
      });
      return open;
    });
    const required = `${verified}&channel_binding=require`;
    for (const evaluate of [...EVERYWHERE, inOwnPool]) {
      for (const [user, message] of [
        ["plain", /channel_binding is required.*clear text/],
        ["hashed", /channel_binding is required.*MD5/],
        ["trusted", /channel_binding is required.*without it/],
      ])
        await assert.rejects(evaluate(url(required, user)), message);
      await assertRefused(evaluate(url("channel_binding=require")), /needs TLS/);
    }
    await assert.rejects(open(url(`${verified}&channelBinding=require`, "plain")), { code: "AUTH_FAILED" });
    const listed = `${listOf(server.port, server.port)}?${required}&user=plain`;
    await assert.rejects(open(listed), { code: "AUTH_FAILED", message: /clear text/ });
    for (const evaluate of WITH_OPTIONS)
      await assert.rejects(
        evaluate({ ...login(), user: "plain", ssl: { ca }, channel_binding: "require" }),
        /clear text/,
      );
    assert.deepEqual(sent.flat(), []);

    assert.equal(await inOwnPool(url(required)), "true");
    assert.equal(await inStore(url(`${verified}&channel_binding=prefer`, "plain")), "true");
    assert.deepEqual(sent.flat(), ["password", "sendSASLInitialResponseMessage"]);
  });

  test("required channel binding refuses SCRAM behind a proxy that ends TLS", async (t) => {
    const proxy = createServer((socket) =>
      socket.once("data", () => {
        socket.write("S");
        const [front, back] = [new TLSSocket(socket, { isServer: true, ...own }), connect(server.port, "127.0.0.1")];
        pipeline(front, back, front, () => undefined);
      }),
    );
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    const target = `${listOf(proxy.address().port)}?${verified}&channel_binding=`;
    await assert.rejects(inStore(`${target}require`), /does not offer SCRAM-SHA-256-PLUS/);
    assert.equal(await inStore(`${target}prefer`), "false");
  });

  test("every other parameter is named, without its value", async () => {
    const names = `sslMode statement_cache_size passfile connect_timeout client_encoding keepalives keepalives_idle
      keepalives_interval keepalives_count tcp_user_timeout sslcompression sslsni min_protocol_version max_protocol_version
      krbsrvname gsslib gssdelegation replication target_session_attrs load_balance_hosts scram_client_key scram_server_key
      oauth_issuer oauth_client_id oauth_client_secret oauth_scope sslkeylogfile requiressl connection_limit sslaccept
      sslpassword uselibpqcompat lock_timeout`.split(/\s+/);
    const target = url([verified, ...names.map((name) => `${name}=s3cret`)].join("&"));
    const warnings = await warningsOf(() => inStore(target));
    for (const name of names) assert.match(warnings, new RegExp(`parameter ${name} is ignored: `));
    assert.match(await warningsOf(() => inParticipant(url("schema=a"))), /schema is ignored.*search_path/);
    assert.match(await warningsOf(() => diallerFor(url("password=a&s3cret=b"))), /number 2 is ignored/);
    assert.match(await warningsOf(() => diallerFor("postgres://app:1?s3cret=b@127.0.0.1/db")), /number 1 is ignored/);
  });

  test("a setting that loses to another, or is misread by pg, is named", async () => {
    for (const [target, pattern, tls] of [
      [url(`ssl=false&${verified}`), /ssl is ignored, because the URL has sslmode/],
      [url(`sslmode=allow&sslrootcert=${folder}/ca`), /sslmode is treated as verify-full/],
      [url("sslmode=no-verify"), /sslmode is ignored, because tls/, { ca }],
      [url("sslmode=disable&sslmode=no-verify"), /sslmode is repeated/],
      [url("statement_timeout=1min"), /statement_timeout is ignored.*milliseconds/],
      [url("application_name=a#b&c=d"), /after "#"/],
      [new pg.Pool({ connectionString: url(verified), ssl: { ca } }), /ssl of the pool is ignored/],
    ]) {
      assert.match(await warningsOf(() => inStore(target, "pg_sleep(0.01)", tls)), pattern);
    }
  });

  test("query_timeout does not end the store's statements", async () => {
    const warnings = await warningsOf(async () => {
      for (const evaluate of [inStore, inPool]) await evaluate(url("query_timeout=1"), "pg_sleep(0.05)");
    });
    assert.match(warnings, /query_timeout is ignored: use timeoutMs/);
  });

  test("text in ssl is understood, in a URL and in options", async () => {
    for (const evaluate of EVERYWHERE) await assert.rejects(evaluate(url("ssl=require")), /certificate/);
    for (const evaluate of [(options) => inStore(new pg.Pool(options)), inParticipant]) {
      assert.equal(await evaluate({ ...login(), ssl: "false" }), "false");
      await assert.rejects(evaluate({ ...login(), ssl: "require" }), /certificate/);
    }
  });

  test("unusable settings are refused, without a secret", async () => {
    for (const [query, message] of [
      ["ssl=s3cret", /invalid ssl:/],
      ["sslnegotiation=s3cret", /invalid sslnegotiation/],
      ["sslnegotiation=direct&sslmode=disable", /direct with TLS/],
      ["sslrootcert=system&sslmode=no-verify", /use sslmode=verify-full/],
      ["sslmode=verify-ca&uselibpqcompat=true", /add sslrootcert/],
      ["sslkey=-----BEGIN+s3cret", /sslkey, which cannot be read/],
      ["port=s3cret", /invalid port/],
      ["host=127.0.0.1,127.0.0.1&port=1,2,3", /list of hosts/],
    ]) {
      for (const evaluate of EVERYWHERE) await assertRefused(evaluate(url(query)), message);
    }
  });

  // Each warning is given only once, so these come after the tests of warnings.
  test("a request for TLS never connects in plain text", async () => {
    const queries =
      `sslMode=require SSLMODE=verify-full ssl-mode=REQUIRED ssl_mode=require sslmod=require useSSL=true tls=true ssl
      requiressl=1 encrypt=true sslaccept=strict sslRootCert=ca ssl=true&sslmode=disable sslmode=require&sslmode=disable
      sslmode=require&sslmode= schema=a?sslmode=require application_name=a;sslmode=require a=b&amp;sslmode=require
      application_name=a#sslmode=require`.split(/\s+/);
    const targets = [...queries.map((query) => url(query)), url("sslmode=require").replace("?", "&")];
    for (const evaluate of [...EVERYWHERE, inOwnPool])
      for (const target of targets) await assertRefused(evaluate(target), /would be in plain text/);
    for (const evaluate of WITH_OPTIONS) {
      await assertRefused(evaluate({ ...login(), sslmode: "require" }), /plain text/);
      await assertRefused(evaluate({ connectionString: url("sslmode=disable"), ssl: true }), /plain text/);
      for (const query of ["sslmode=disable", "sslmode=no-verify", "sslmode=verify-full"])
        await assertRefused(evaluate({ connectionString: url(query), ssl: { ca } }), /weaker settings/);
      await assertRefused(evaluate({ ...login(), ssl: true, sslrootcert: `${folder}/ca` }), /give sslrootcert/);
    }
    await assertRefused(inStore(url("sslmode=verify-full"), "1", { insecureSkipVerify: true }), /not be verified/);
  });

  test("a parameter that concerns security or the target is refused unless it is met", async () => {
    for (const evaluate of [...EVERYWHERE, inOwnPool]) {
      for (const name of `dbname database dbName hostaddr service require_auth requirepeer gssencmode sslcrl sslcrldir
        sslcertmode sslidentity channel_binding`.split(/\s+/))
        await assertRefused(evaluate(url(`${verified}&${name}=s3cret`)), new RegExp(`has (an invalid )?${name}`));
      for (const query of ["ssl_min_protocol_version=TLSv1.3", "ssl_max_protocol_version=TLSv1.2"])
        await assertRefused(evaluate(url(`${verified}&${query}`)), /Version in a pool/);
      await assertRefused(evaluate(url("sslmode=no-verify&sslaccept=strict")), /not be verified/);
      const met = "dbname=postgres&hostaddr=127.0.0.1&gssencmode=prefer&ssl_min_protocol_version=TLSv1.2";
      assert.equal(await evaluate(url(`${verified}&${met}&sslMode=require`)), "true");
      assert.equal(await evaluate(url(`${met}&sslmode=disable&sslrootcert=${folder}/ca&useSSL=false`)), "false");
    }
    for (const evaluate of WITH_OPTIONS)
      await assertRefused(evaluate({ ...login(), dbname: "other" }), /another database/);
  });

  test("the URLs that providers print work, also when a framework has parsed them into options", async () => {
    const trusted = getCACertificates();
    setDefaultCACertificates([ca]);
    using _ = { [Symbol.dispose]: () => setDefaultCACertificates(trusted) };
    for (const [query, isEncrypted = "true"] of [
      // Neon. Its proxy reads options, which PostgreSQL accepts only with a dot in the name.
      ["sslmode=require&channel_binding=require"],
      ["sslmode=require&channel_binding=require&connect_timeout=15&options=-cneon.endpoint%3Dep-1"],
      // Supabase
      ["", "false"],
      ["pgbouncer=true&connection_limit=1", "false"],
      ["sslmode=require&supa=base-pooler.x"],
      // RDS
      [verified],
      ["ssl=true"],
      // Prisma
      ["schema=public", "false"],
      ["sslmode=require&sslaccept=strict&pool=true"],
      ["schema=public&sslmode=prefer&sslaccept=accept_invalid_certs"],
      ["sslmode=disable&connection_limit=1&connect_timeout=0&pool_timeout=0&socket_timeout=0", "false"],
    ]) {
      const target = url(query).replace("postgres:", "postgresql:");
      for (const evaluate of [...EVERYWHERE, inOwnPool]) assert.equal(await evaluate(target), isEncrypted, query);
      for (const evaluate of WITH_OPTIONS) assert.equal(await evaluate({ ...parse(target) }), isEncrypted, query);
    }
    const lenient = { connectionString: url("sslmode=require"), ssl: { rejectUnauthorized: false } };
    for (const evaluate of WITH_OPTIONS) assert.equal(await evaluate(lenient), "true");
  });

  test("a server without TLS gets no login from a URL that asks for it", async (t) => {
    const plain = await PostgresServer.start({ hba: ["host all app 127.0.0.1/32 trust"] });
    t.after(() => plain.stop());
    await plain.query("CREATE ROLE app LOGIN");
    const target = `postgres://app@127.0.0.1:${plain.port}/postgres`;
    for (const evaluate of [...EVERYWHERE, inOwnPool]) {
      assert.equal(await evaluate(target), "false");
      for (const query of ["sslmode=require&channel_binding=require", "sslmode=prefer", "ssl=1"])
        await assert.rejects(evaluate(`${target}?${query}`), /does not support SSL/);
    }
  });

  test("libpq's variables give TLS with their CA, and require channel binding", async (t) => {
    const before = process.env;
    t.after(() => (process.env = before));
    process.env = { ...before, PGSSLMODE: "verify-full", PGSSLROOTCERT: `${folder}/ca`, PGCHANNELBINDING: "require" };
    for (const evaluate of EVERYWHERE) {
      assert.equal(await evaluate(url("")), "true");
      await assert.rejects(evaluate(url("", "plain")), /channel_binding is required/);
    }
  });

  test("a participant connects once a missing certificate file appears", async () => {
    await using db = postgres("db", url(`sslrootcert=${folder}/late`));
    await assert.rejects(db.inDoubt(LIMIT), /late/);
    writeFileSync(`${folder}/late`, ca);
    assert.deepEqual(await db.inDoubt(LIMIT), []);
  });

  test("sslrootcert=system trusts the system's CAs", async () => {
    const target = url("sslrootcert=system");
    for (const tls of [undefined, {}])
      await assert.rejects(open(target, { tls }), { code: "UNAVAILABLE", message: /certificate/ });
    const args = [
      join(import.meta.dirname, "../../../src/cli/main.ts"),
      "put",
      "k",
      "v",
      "--command-timeout=1m",
      "--endpoints",
      target,
    ];
    assert.match(await output(process.execPath, args, { ...LIMIT, env: { SSL_CERT_FILE: `${folder}/ca` } }), /OK/);
  });

  test("sslnegotiation=direct keeps tls and a pool's ssl", async () => {
    const connectionString = url("sslnegotiation=direct", "mutual");
    const ssl = () => ({ ca, ...identity });
    const isSupported = Number((await server.query("SHOW server_version_num"))[0].server_version_num) >= 170_000;
    for (const attempt of [
      () => inStore(connectionString, IS_ENCRYPTED, ssl()),
      () => inStore(new pg.Pool({ connectionString, ssl: ssl() })),
      () => inParticipant({ connectionString, ssl: ssl() }),
    ]) {
      if (isSupported) assert.equal(await attempt(), "true");
      else await assert.rejects(attempt(), /TLS|ECONNRESET|terminated/);
    }
  });

  test("what the lowest supported pg lacks is named", { skip: missing(LOWEST_PG) }, async () => {
    const target = `${listOf(...(await freePorts(1)), server.port)}?sslnegotiation=direct&channel_binding=prefer`;
    const program = `const { open } = await import("${new URL("./clients.ts", import.meta.url).href}");
      process.removeAllListeners("warning").on("warning", ({ message }) => console.log(message));
      const options = { tls: ${JSON.stringify({ ca })} };
      await open("${target}", options);
      await open("${url("channel_binding=require")}", options).catch(({ code, message }) => console.log(code, message));`;
    assert.match(
      await runWithPeer("pg", LOWEST_PG, program),
      /channel_binding .*upgrade pg\n.*sslnegotiation .*upgrade pg\nINVALID_ARGUMENT .*needs pg 8.14.*upgrade pg/,
    );
  });

  test("a silent host is passed over, and its connection is closed", async (t) => {
    const sockets = [];
    const silent = createServer((socket) => sockets.push(socket.on("error", () => undefined).resume()));
    await once(silent.listen(0, "127.0.0.1"), "listening");
    t.after(() => silent.close());
    const target = listOf(silent.address().port, server.port);
    await assert.rejects(open(target, { connectTimeoutMs: 100 }), { code: "UNAVAILABLE" });
    assert.equal(await inStore(target, "inet_server_port()"), String(server.port));
    await until(() => assert.ok(sockets.length > 0 && sockets.every((socket) => socket.destroyed)));
  });

  // It stops the server, so it comes last.
  test("a list of hosts leads to the primary, also after a failover", async (t) => {
    const standby = await server.startStandby("standby");
    t.after(() => standby.stop());
    const [closed] = await freePorts(1);
    const target = listOf(closed, standby.port, server.port);
    const inQuery = `postgres://app:s3cret@/postgres?host=127.0.0.1,127.0.0.1&port=${standby.port},${server.port}`;
    for (const evaluate of EVERYWHERE) {
      for (const form of [`${target}?${verified}&target_session_attrs=read-write`, inQuery]) {
        assert.equal(await evaluate(form, "inet_server_port()"), String(server.port));
      }
    }
    await assert.rejects(open(listOf(closed, standby.port)), { code: "UNAVAILABLE", message: /ECONNREFUSED.*standby/ });
    await assert.rejects(open(`${target}?password=wrong`), { code: "AUTH_FAILED" });
    const env = { QUORATE_ENDPOINTS: `${target}?ssl=false&schema=commands` };
    for (const line of ["migrate", "put a 1", "endpoint status"]) await succeeds(line, env);
    assert.match(await succeeds(`backup ${folder}/backup`, env), /saved 1 key/);

    await using q = await open(target, { tls: { ca }, listenUrl: target });
    await q.kv.put("k", "v");
    await until(async () =>
      assert.equal((await server.query("SELECT FROM pg_stat_replication WHERE state = 'streaming'")).length, 1),
    );
    await server.shutDown();
    await standby.promote();
    assert.equal((await q.kv.get("k")).value, "v");
    assert.equal(await exercise(q), 42);
  });
});
