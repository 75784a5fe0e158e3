/** A participant leaves its driver's options to the driver, but refuses misspellings that would connect elsewhere or without TLS. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { mariadb, postgres } from "../../../src/index.ts";

const MYSQL2 = `allowPublicKeyRetrieval serverPublicKey maxAllowedPacket pipelining authPlugins charset compress connectTimeout
  connectAttributes debug flags idleTimeout insecureAuth maxIdle password1 password2 password3 passwordSha1 queueLimit stream
  timezone trace keepAliveInitialDelay waitForConnections`;
const PG = `scramMaxIterations min poolSize maxUses connectionTimeoutMillis log verify types binary options keepAlive
  sslnegotiation enableChannelBinding application_name statement_timeout replication`;

for (const [participant, names] of [
  [mariadb, MYSQL2],
  [postgres, PG],
] as const) {
  test(`${participant.name}() accepts the options of its driver`, () => {
    // The pool is created at the first use, so no driver sees these values.
    for (const name of names.split(/\s+/)) assert.equal(participant("db", { [name]: 1 }).name, "db");
  });

  test(`${participant.name}() refuses misspellings of its own options, and of those for TLS`, () => {
    const mistakes = [
      ["hosts hostname", /use host$/],
      ["pasword Password", /use password$/],
      ["username", /use user$/],
      ["db databse", /use database$/],
      ["url", /use (uri|connectionString)$/],
      ["isolationLevel", /third argument/],
      ["SSL sssl sls tls tsl useSSL requireTLS sslmode ssl_ca tlsOptions ca rejectUnauthorized", /use ssl\b/],
    ] as const;
    for (const [names, message] of mistakes) {
      for (const name of names.split(" ")) {
        assert.throws(() => participant("db", { [name]: "x" }), { code: "INVALID_ARGUMENT", message }, name);
        assert.equal(participant("db", { [name]: undefined }).name, "db");
      }
    }
    assert.throws(() => participant("db", { port: "x" }), /port is "x"/);
  });
}

test("postgres() refuses misspellings of pg's further options for TLS", () => {
  assert.throws(() => postgres("db", { sslNegotiation: "direct" }), /use sslnegotiation$/);
  assert.throws(() => postgres("db", { enableChanelBinding: true }), /use enableChannelBinding$/);
});

const MYSQL_URL = "mysql://app:s3cret@127.0.0.1/shop";

function assertRefused(source, message) {
  const isExpected = (error) =>
    error.code === "INVALID_ARGUMENT" && message.test(error.message) && !/s3cret/.test(error.message);
  assert.throws(() => mariadb("db", source), isExpected, JSON.stringify(source));
}

test("mariadb() refuses a URL that asks for TLS and would connect in plain text", () => {
  const queries = `ssl-mode=REQUIRED sslMode=VERIFY_IDENTITY sslaccept=strict sslaccept=accept_invalid_certs sslmode=require useSSL=true
    requireSSL=1 tls=true tls ssl-ca=/ca.pem SSL=true ssl=false&useSSL=true charset=utf8?ssl=true a=1;useSSL=true a=1#ssl={}
    verifyServerCertificate=true`;
  for (const query of queries.split(/\s+/)) {
    const uri = `${MYSQL_URL}?${query}`;
    for (const source of [uri, { uri }, { uri, ssl: false }])
      assertRefused(source, /plain text.*give all TLS settings in ssl/);
  }
  assertRefused(MYSQL_URL.replace("mysql", "mysqls"), /in its scheme/);
});

test("mariadb() refuses an ssl that checks less than its URL asks for", () => {
  for (const [query, ssl, message] of [
    ["ssl-mode=VERIFY_CA", { rejectUnauthorized: false }, /does not verify/],
    ["ssl-mode=VERIFY_IDENTITY", {}, /lacks verifyIdentity/],
    ["sslaccept=strict&ssl={}", undefined, /lacks verifyIdentity/],
    ["ssl-ca=/ca.pem", {}, /lacks ca/],
    ['ssl={"verifyIdentity":true}', {}, /weaker option/],
    ["ssl={}", { rejectUnauthorized: false }, /weaker option/],
  ] as const)
    assertRefused({ uri: `${MYSQL_URL}?${query}`, ssl }, message);
});

test("mariadb() accepts a URL that does not demand TLS, or whose demand ssl meets", () => {
  for (const [query, ssl] of [
    ["charset=utf8mb4&ssl-mode=DISABLED&useSSL=false&ssl=false&ssl_disabled=true"],
    ["ssl-mode=PREFERRED&allowPublicKeyRetrieval=true"],
    ['ssl={"rejectUnauthorized":true}'],
    ["ssl=Amazon%20RDS"],
    ['ssl-mode=REQUIRED&ssl={"rejectUnauthorized":false}'],
    ["ssl-mode=VERIFY_CA", "Amazon RDS"],
    ["ssl-mode=VERIFY_IDENTITY&ssl-ca=/ca.pem", { ca: "…", verifyIdentity: true }],
  ] as const)
    assert.equal(mariadb("db", { uri: `${MYSQL_URL}?${query}`, ssl }).name, "db", query);
  assert.equal(mariadb("db", "mysql://app:a&ssl=1;tls@127.0.0.1/ssl").name, "db");
});
