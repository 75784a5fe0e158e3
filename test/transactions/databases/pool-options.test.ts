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
