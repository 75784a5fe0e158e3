import assert from "node:assert/strict";
import { describe, test } from "node:test";
import pg from "pg";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";
import { missingTarget, serveCommand } from "../../support/target.ts";
import { CALL, clientCertificate, keepsConsumers, NEW, OLD, OPTIONS, SERVER, SERVER_FILES } from "./rotation.ts";

describe("rotation on the stores", { concurrency: true, timeout: 300_000 }, () => {
  for (const target of ["quorate", "etcd"] as const) {
    test(`${target}: a password function`, { skip: missingTarget(target) }, async (t) => {
      const cluster = await ClusterUnderTest.start({ size: 1, target });
      t.after(() => cluster.stop());
      const auth = async (path: string, body: object, headers = {}) => {
        const url = `${cluster.members[0].settings.listenClientUrl}/v3/auth/${path}`;
        const response = await fetch(url, { method: "POST", body: JSON.stringify(body), headers });
        assert.ok(response.ok, path);
        return (await response.json()) as { token: string };
      };
      await auth("role/add", { name: "root" });
      for (const name of ["root", "app"]) {
        await auth("user/add", { name, password: OLD });
        await auth("user/grant", { user: name, role: "root" });
      }
      await auth("enable", {});
      const { token } = await auth("authenticate", { name: "root", password: OLD });
      let password = OLD;
      await using q = await connect(cluster.endpoints, {
        ...OPTIONS,
        user: { name: "app", password: async () => password },
      });
      await keepsConsumers(q, {
        async revoke() {
          await auth("user/changepw", { name: "app", password: NEW }, { authorization: token });
          await assert.rejects(q.kv.get("a", CALL), { code: "UNAUTHENTICATED", retryable: true });
        },
        supply: () => (password = NEW),
      });
      for (const wrong of [OLD, () => OLD, () => JSON.parse(OLD)]) {
        const use = async () => {
          await using other = await connect(cluster.endpoints, { ...OPTIONS, user: { name: "app", password: wrong } });
          await other.lock("a").acquire(CALL);
        };
        await assert.rejects(use, { code: "UNAUTHENTICATED", retryable: false, message: /^(?!.*s3cret)/ });
      }
    });

    test(`${target}: a client certificate`, { skip: missingTarget(target) }, async (t) => {
      const server = new ServerProcess({ name: target });
      t.after(() => server.remove());
      const [port, peer] = [await freePort(), `http://127.0.0.1:${await freePort()}`];
      const { ca, cert, key } = SERVER_FILES;
      const { file, args } = serveCommand(target, {
        name: "a",
        dataDir: "data",
        listenClientUrl: `https://127.0.0.1:${port}`,
        listenPeerUrl: peer,
        advertisePeerUrl: peer,
        initialCluster: `a=${peer}`,
        initialClusterState: "new",
        token: "rotation",
        engine: null,
        flags: ["--client-cert-auth", "--trusted-ca-file", ca, "--cert-file", cert, "--key-file", key],
      });
      server.start(file, args);
      using proxy = await FaultProxy.start(port);
      const certificate = clientCertificate(proxy);
      await using q = await connect(`https://127.0.0.1:${proxy.port}`, { ...OPTIONS, tls: certificate.tls });
      await keepsConsumers(q, certificate);
    });
  }

  test("PostgreSQL", { skip: missing(POSTGRES), concurrency: true }, async (t) => {
    const server = await PostgresServer.start({
      files: { "server.crt": SERVER.cert, "server.key": SERVER.key, "ca.crt": SERVER.ca },
      hba: ["host all app 127.0.0.1/32 scram-sha-256", "hostssl all mutual 127.0.0.1/32 cert"],
      settings: { ssl: "on", ssl_ca_file: "ca.crt" },
    });
    t.after(() => server.stop());
    await server.query(`CREATE ROLE app LOGIN PASSWORD '${OLD}'; CREATE ROLE mutual LOGIN;
      GRANT CREATE ON DATABASE postgres TO app, mutual`);
    const withPool = t.test("a pool's password function", async () => {
      using proxy = await FaultProxy.start(server.port);
      let password = OLD;
      const pool = new pg.Pool({
        host: "127.0.0.1",
        port: proxy.port,
        database: "postgres",
        user: "app",
        password: () => password,
      });
      await using q = await connectPostgres(pool, OPTIONS);
      await keepsConsumers(q, {
        revoke: () => server.query(`ALTER ROLE app PASSWORD '${NEW}'`).then(() => proxy.disconnect()),
        supply: () => (password = NEW),
      });
    });
    const withCertificates = ["functions", "files"].map((schema) =>
      t.test(`a client certificate in ${schema}`, async () => {
        using proxy = await FaultProxy.start(server.port);
        const { tls, files, ...rotation } = clientCertificate(proxy);
        const url = `postgres://mutual@127.0.0.1:${proxy.port}/postgres`;
        const query = `sslmode=verify-full&sslrootcert=${SERVER_FILES.ca}&sslcert=${files.cert}&sslkey=${files.key}`;
        await using q = await (schema === "files"
          ? connectPostgres(`${url}?${query}`, { ...OPTIONS, schema })
          : connectPostgres(url, { ...OPTIONS, schema, tls }));
        await keepsConsumers(q, rotation);
      }),
    );
    await Promise.all([withPool, ...withCertificates]);
  });
});
