import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import pg from "pg";
import { issueCertificate } from "../../../shared/node/certificates.ts";
import { configure } from "./configure.ts";
import { securePool } from "./driver-pool.ts";

const URL = "postgres://app@127.0.0.1/shop";
const { cert: ca } = issueCertificate({ commonName: "CA", days: 2, isCa: true });
const folder = mkdtempSync(join(tmpdir(), "quorate-libpq-"));
const PGSSLROOTCERT = join(folder, "ca");
writeFileSync(PGSSLROOTCERT, ca);
after(() => rmSync(folder, { recursive: true }));

function under(variables, action) {
  const before = process.env;
  process.env = { ...variables };
  try {
    return action();
  } finally {
    process.env = before;
  }
}

function sslUnder(variables, query = "", options = {}, tls?) {
  return under(variables, () => {
    const { Client, config } = configure(pg.Client, { connectionString: `${URL}?${query}`, ...options }, "store", tls);
    return new Client(config).ssl;
  });
}

test("a variable that would not take effect is refused by its name, also for the application's pool", () => {
  for (const [name, value, query = "", options = {}] of [
    ["PGREQUIRESSL", "1"],
    ["PGSSLMODE", "required"],
    ["PGSSLMODE", "require", "", { ssl: false }],
    ["PGSSLMODE", "verify-full", "", { ssl: { rejectUnauthorized: false } }],
    ["PGSSLROOTCERT", PGSSLROOTCERT, "", { ssl: true }],
    ["PGCHANNELBINDING", "require"],
    ["PGCHANNELBINDING", "yes"],
    ["PGREQUIREAUTH", "scram-sha-256"],
    ["PGREQUIREPEER", "postgres"],
    ["PGGSSENCMODE", "require"],
    ["PGSSLCRL", "/crl.pem", "sslmode=verify-full"],
    ["PGSSLMINPROTOCOLVERSION", "TLSv1.3", "sslmode=verify-full"],
  ] as const) {
    const expected = {
      code: "INVALID_ARGUMENT",
      message: new RegExp(`the environment has (an invalid )?${name}.*unset`),
    };
    assert.throws(() => sslUnder({ [name]: value }, query, options), expected, name);
    const pool = new pg.Pool({ connectionString: `${URL}?${query}`, ...options });
    assert.throws(() => under({ [name]: value }, () => securePool(pool)), expected, name);
  }
});

test("a variable that demands nothing, is met, or is overridden by its parameter is accepted", () => {
  for (const [variables, query, isEncrypted] of [
    [{ PGSSLMODE: "disable", PGREQUIRESSL: "1", PGSSLROOTCERT }, "", false],
    [{ PGSSLMODE: "allow", PGGSSENCMODE: "disable", PGCHANNELBINDING: "prefer", PGREQUIREAUTH: "" }, "", false],
    [{ PGSSLMODE: "require", PGSSLROOTCERT }, "sslmode=disable", false],
    [{ PGSSLMODE: "require", PGSSLROOTCERT }, "ssl=false", false],
    [{ PGCHANNELBINDING: "require" }, "channel_binding=disable", false],
    [{ PGSSLMODE: "require", PGCHANNELBINDING: "require" }, "", true],
    [{ PGREQUIRESSL: "1" }, "sslmode=verify-full", true],
  ] as const)
    assert.equal(Boolean(sslUnder(variables, query)), isEncrypted, JSON.stringify(variables));
});

test("PGSSLROOTCERT is applied to a URL, and overridden by the CA of the option tls", () => {
  assert.equal(sslUnder({ PGSSLMODE: "verify-full", PGSSLROOTCERT }).ca, ca);
  assert.equal(sslUnder({ PGSSLROOTCERT: "/missing" }, "", {}, { ca }), true);
  assert.throws(() => sslUnder({ PGSSLROOTCERT }, "", {}, {}), /the environment has PGSSLROOTCERT/);
});

test("an error about a variable's file or value names the variable", () => {
  for (const name of ["PGSSLROOTCERT", "PGSSLCERT", "PGSSLKEY"]) {
    for (const path of ["/missing", folder])
      assert.throws(
        () => sslUnder({ [name]: path }),
        new RegExp(`the environment has ${name}, whose file .*cannot be read`),
      );
  }
  assert.throws(() => sslUnder({ PGSSLKEY: ca }), /has PGSSLKEY, whose file cannot be read/);
  assert.throws(() => sslUnder({ PGSSLROOTCERT }, "sslcert=/missing"), /the URL names the file \/missing/);
  assert.throws(
    () => sslUnder({ PGSSLROOTCERT: "system", PGSSLMODE: "no-verify" }),
    /PGSSLROOTCERT=system needs PGSSLMODE/,
  );
});

test("a server without TLS fails with the names of the variables that ask for it", async (t) => {
  const server = createServer((socket) => socket.on("error", () => {}).once("data", () => socket.end("N")));
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const connectionString = `postgres://app@127.0.0.1:${server.address().port}/shop`;
  for (const variables of [{ PGSSLROOTCERT }, { PGSSLMODE: "require" }]) {
    for (const connect of [(client) => client.connect(), (client) => promisify(client.connect).call(client)]) {
      const client = under(variables, () => {
        const { Client, config } = configure(pg.Client, { connectionString }, "participant");
        return new Client(config);
      });
      await assert.rejects(
        connect(client),
        new RegExp(`not support SSL.*environment sets ${Object.keys(variables)[0]}`),
      );
    }
  }
});
