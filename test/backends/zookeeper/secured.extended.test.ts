/** Tests a server with TLS, an enforced quota and a low connection limit. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { Readable } from "node:stream";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import zookeeper from "node-zookeeper-client";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { run } from "../../../src/cli/program.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT } from "../conformance/steps.ts";
import { LONG_TIMEOUTS, ZOOKEEPER, ZooKeeperServer } from "./server.ts";

const MAX_CONNECTIONS = 8;

describe("a secured ZooKeeper server", { skip: missing(ZOOKEEPER), timeout: 300_000 }, () => {
  const resources = new AsyncDisposableStack();
  let server: ZooKeeperServer;
  let port: number;
  let files: { cacert: string; cert: string; key: string };
  let tls: { ca: Buffer; cert: Buffer; key: Buffer };

  before(async () => {
    const authority = resources.use(await CertificateAuthority.create());
    files = { cacert: authority.cacert, ...(await authority.sign("zookeeper", "IP:127.0.0.1,DNS:zk.test")) };
    tls = { ca: readFileSync(files.cacert), cert: readFileSync(files.cert), key: readFileSync(files.key) };
    const keyStore = `${files.key}.store.pem`;
    writeFileSync(keyStore, Buffer.concat([tls.key, tls.cert]));
    port = await freePort();
    server = await ZooKeeperServer.standalone(
      `secureClientPort=${port}`,
      "secureClientPortAddress=127.0.0.1",
      "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
      `ssl.keyStore.location=${keyStore}`,
      `ssl.trustStore.location=${files.cacert}`,
      "enforceQuota=true",
      `maxClientCnxns=${MAX_CONNECTIONS}`,
    );
    resources.defer(() => server.remove());
    // The secure port opens after the plaintext one.
    await (await connect(`zookeepers://127.0.0.1:${port}`, { ...LONG_TIMEOUTS, tls })).close();
  });
  after(() => resources.disposeAsync());

  test("a lock held over mTLS survives a reconnection, and excludes plaintext clients", async () => {
    using proxy = await FaultProxy.start(port);
    await using q = await connect(`zks://app:secret@127.0.0.1:${proxy.port}/tls?acl=open`, { ...LONG_TIMEOUTS, tls });
    await using plain = await connect(`${server.url}/tls`, LONG_TIMEOUTS);
    await using held = await q.lock("a", { ttlMs: 30_000 }).acquire(LIMIT);
    proxy.disconnect();
    assert.equal(await q.counter("n").add(1, LIMIT), 1n);
    assert.equal(await plain.lock("a").tryAcquire(LIMIT), null);
    held.assertHeld();
  });

  test("the tls option enables TLS, and serverName and insecureSkipVerify apply", async () => {
    for (const extra of [{}, { serverName: "zk.test" }, { ca: undefined, insecureSkipVerify: true }]) {
      await using q = await connect(`zookeeper://127.0.0.1:${port}`, { ...LONG_TIMEOUTS, tls: { ...tls, ...extra } });
      assert.equal(await q.counter("unused").get(LIMIT), 0n);
    }
  });

  test("the CLI takes a TLS URL and certificate files", async () => {
    let output = "";
    const print = (text) => void (output += text);
    const flags = Object.entries(files).flatMap(([flag, path]) => [`--${flag}`, path]);
    const env = { QUORATE_ENDPOINTS: `zookeepers://127.0.0.1:${port}` };
    const terminal = { env, stdin: Readable.from([]), isTTY: false, out: print, err: print };
    const code = await run(["counter", "add", "cli", "--command-timeout", "60s", ...flags], terminal);
    assert.deepEqual([code, output.trim()], [0, "1"]);
  });

  test("wrong TLS settings fail with the remedy, without waiting for the connect timeout", async () => {
    const secure = `zookeepers://127.0.0.1:${port}`;
    const problems = [
      [`zookeeper://127.0.0.1:${port}`, undefined, /requires TLS on this port: use zookeepers:/],
      [`zookeepers://${server.address}`, tls, /does not use TLS/],
      [secure, undefined, /check tls\.ca/],
      [secure, { ...tls, serverName: "other.test" }, /ALTNAME.*tls\.serverName/],
      [secure, { ca: tls.ca }, /check tls\.cert and tls\.key/],
    ] as const;
    for (const [url, options, message] of problems) {
      const connecting = connect(url, { ...LONG_TIMEOUTS, ...(options && { tls: options }) });
      await assert.rejects(connecting, (error: Error) => {
        assert.match(error.message, message);
        assert.doesNotMatch(error.message, /connectTimeoutMs/);
        return true;
      });
    }
    await assert.rejects(connect(secure, { tls: { cert: tls.cert } }), { code: "INVALID_ARGUMENT" });
  });

  test("an exceeded quota fails an acquisition, and a standby outlasts it", async (t) => {
    const admin = zookeeper.createClient(server.address, { sessionTimeout: LONG_TIMEOUTS.sessionTtlMs });
    admin.connect();
    t.after(() => admin.close());
    const create = promisify(admin.create.bind(admin));
    await create("/quota");
    await create("/zookeeper/quota/quota");
    await create("/zookeeper/quota/quota/zookeeper_limits", Buffer.from("count=-1,bytes=-1=;countHardLimit=1"));
    await create("/zookeeper/quota/quota/zookeeper_stats", Buffer.from("count=0,bytes=0"));
    await using q = await connect(`${server.url}/quota`, LONG_TIMEOUTS);
    const standby = q.election("e").keepLeading(async () => undefined);
    await assert.rejects(q.lock("a").acquire(LIMIT), { code: "RESOURCE_EXHAUSTED", message: /raise the quota/ });
    const unlimited = Buffer.from("count=-1,bytes=-1");
    await promisify(admin.setData.bind(admin))("/zookeeper/quota/quota/zookeeper_limits", unlimited);
    await standby;
  });

  test("a connection above maxClientCnxns names that limit, and is retried", async () => {
    await using clients = new AsyncDisposableStack();
    await using first = await connect(server.url, LONG_TIMEOUTS);
    for (let count = 1; count < MAX_CONNECTIONS; count++) clients.use(await connect(server.url, LONG_TIMEOUTS));
    const lock = first.lock("limited", { ttlMs: 30_000 });
    await eventually(
      "the limit is reported",
      () => assert.rejects(lock.acquire({ timeoutMs: 300 }), { code: "TIMEOUT", message: /maxClientCnxns/ }),
      { withinMs: 15_000 },
    );
    const waiting = lock.acquire(LIMIT);
    await clients.disposeAsync();
    assert.ok((await waiting).held);
  });
});
