import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/consul/index.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing } from "../../support/programs.ts";
import { CONSUL, ConsulServer } from "../consul/server.ts";
import { CALL, clientCertificate, fileWith, keepsLocks, OLD, OPTIONS, SERVER_FILES, until } from "./rotation.ts";

/** `connect` reads the environment before it returns its promise. */
function connectWith(env: Record<string, string>, url: string) {
  Object.assign(process.env, env);
  const connecting = connect(url, OPTIONS);
  for (const name of Object.keys(env)) delete process.env[name];
  return connecting;
}

describe("rotation on Consul", { skip: missing(CONSUL), concurrency: true, timeout: 300_000 }, () => {
  const token = randomUUID();
  let server: ConsulServer;
  before(async () => {
    const { ca, cert, key } = SERVER_FILES;
    server = await ConsulServer.start({
      token,
      config: { ca_file: ca, cert_file: cert, key_file: key, verify_incoming_https: true },
    });
  });
  after(() => server?.remove());

  async function createToken() {
    const created = await server.call<{ AccessorID: string; SecretID: string }>("PUT", "acl/token", {
      Policies: [{ Name: "global-management" }],
    });
    assert.ok(created);
    return { secret: created.SecretID, revoke: () => server.call("DELETE", `acl/token/${created.AccessorID}`) };
  }

  test("a token function", async () => {
    let current = await createToken();
    await using q = await connect(server.url, { ...OPTIONS, token: async () => current.secret });
    await keepsLocks(q, { revoke: current.revoke, supply: async () => (current = await createToken()) });
  });

  test("a registered instance reaches the catalog after its first token is revoked", async () => {
    const old = await createToken();
    let current = old;
    await using q = await connect(server.url, { ...OPTIONS, token: () => current.secret });
    const instance = await q.services.register({ service: "web", address: "127.0.0.1", port: 80 }, CALL);
    await until(async () =>
      assert.equal((await server.call<unknown[]>("GET", "health/service/web?passing"))?.length, 1),
    );
    current = await createToken();
    await old.revoke();
    const health = async () => (await server.call<unknown[]>("GET", "health/service/web?passing"))?.length;
    // The agent reports a check's status with the token of the last registration.
    const checks = await server.call<Record<string, unknown>>("GET", "agent/checks");
    await until(async () => {
      for (const id of Object.keys(checks ?? {}))
        await server.call("PUT", `agent/check/update/${id}`, { Status: "critical" });
      assert.equal(await health(), 0);
    });
    const second = current;
    current = await createToken();
    await second.revoke();
    await instance[Symbol.asyncDispose]();
    await until(async () => assert.deepEqual(await server.call("GET", "catalog/service/web"), []));
  });

  test("a token file, which may also be emptied or deleted", async () => {
    const { secret, revoke } = await createToken();
    const file = fileWith(secret);
    await using q = await connectWith({ CONSUL_HTTP_TOKEN_FILE: file }, server.url);
    await keepsLocks(q, { revoke, supply: async () => writeFileSync(file, `${(await createToken()).secret}\n`) });
    writeFileSync(file, "");
    assert.equal(await q.counter("n").add(1, CALL), 1n);
    rmSync(file);
    assert.equal(await q.counter("n").add(1, CALL), 2n);
  });

  test("a wrong token fails connect, and is not shown", async () => {
    for (const wrong of [() => OLD, () => `${OLD} x`, () => "", () => JSON.parse(OLD)]) {
      await assert.rejects(connect(server.url, { ...OPTIONS, token: wrong }), {
        code: "AUTH_FAILED",
        message: /^(?!.*s3cret)/,
      });
    }
  });

  for (const source of ["functions", "files"]) {
    test(`a client certificate in ${source}`, async () => {
      using proxy = await FaultProxy.start(server.httpsPort);
      const { tls, files, ...rotation } = clientCertificate(proxy);
      const url = `consuls://:${token}@127.0.0.1:${proxy.port}`;
      const env = { CONSUL_CACERT: SERVER_FILES.ca, CONSUL_CLIENT_CERT: files.cert, CONSUL_CLIENT_KEY: files.key };
      await using q = await (source === "files" ? connectWith(env, url) : connect(url, { ...OPTIONS, tls }));
      await keepsLocks(q, rotation);
    });
  }
});
