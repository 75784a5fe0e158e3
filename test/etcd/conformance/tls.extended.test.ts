/**
 * Tests the same TLS flags and handshakes on etcd 3.7 and Quorate. Each use of `isQuorate` in an assertion marks an
 * intended difference.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import http2 from "node:http2";
import { Agent, type RequestOptions } from "node:https";
import { join } from "node:path";
import { after, suite, type TestContext, test } from "node:test";
import tls from "node:tls";
import { type Endpoint, readEndpoint } from "../../../src/client/connection/grpc/endpoint.ts";
import { grpcDialler } from "../../../src/client/connection/grpc/grpc-dialler.ts";
import { type ConnectOptions, connect } from "../../../src/index.ts";
import { queryCluster } from "../../../src/server/peers/cluster-query.ts";
import { nodeEnvironment } from "../../../src/shared/node/environment.ts";
import { connectionOver, nodeNetwork } from "../../../src/shared/node/network.ts";
import { quorate } from "../../cli/command.ts";
import { type Issued, Pki, responds } from "../../server/tls-fixtures.ts";
import { CURRENT_ETCD, CURRENT_ETCD_PATH } from "../../support/current-etcd.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort, freeUrl } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";

const MAIN = join(import.meta.dirname, "../../../src/cli/main.ts");
const TIMEOUT_MS = 60_000;

const pki = new Pki();
after(() => pki.remove());
const ca = pki.ca.cert;
const own = pki.issue("member", { hosts: ["127.0.0.1", "localhost"] });
const CLIENT_TLS = { "cert-file": own.certFile, "key-file": own.keyFile };
const PEER_TLS = { "peer-cert-file": own.certFile, "peer-key-file": own.keyFile };
const PEER_MTLS = { ...PEER_TLS, "peer-trusted-ca-file": pki.ca.certFile };

async function freeTlsUrl(): Promise<string> {
  return `https://127.0.0.1:${await freePort()}`;
}

async function assertServesGrpc(url: string | URL, options: Partial<ConnectOptions> = {}): Promise<void> {
  await using q = await connect(url, { connectTimeoutMs: TIMEOUT_MS, ...options });
  await q.kv.put("url", String(url), { timeoutMs: TIMEOUT_MS });
  assert.equal((await q.kv.get("url", { timeoutMs: TIMEOUT_MS }))?.value, String(url));
}

/** Whether a GET over HTTP/2 returns 200. */
function respondsOnHttp2(url: string, path: string): Promise<boolean> {
  const session = http2.connect(url, { ca });
  return new Promise<boolean>((resolve) => {
    session.on("error", () => resolve(false));
    session
      .request({ ":path": path })
      .on("response", (headers) => resolve(headers[":status"] === 200))
      .on("error", () => resolve(false))
      .on("close", () => resolve(false));
  }).finally(() => session.destroy());
}

for (const name of ["etcd", "quorate"]) {
  const isQuorate = name === "quorate";

  const serve = async (
    t: TestContext,
    client: string,
    peer: string,
    flags: Record<string, string>,
    env: Record<string, string> = {},
  ): Promise<ServerProcess> => {
    const server = new ServerProcess({ name, env });
    t.after(() => server.remove());
    const health = await freeUrl();
    const words = Object.entries({
      "data-dir": "data",
      "listen-client-urls": client,
      "advertise-client-urls": client,
      "listen-peer-urls": peer,
      "initial-advertise-peer-urls": peer,
      "initial-cluster": `default=${flags["initial-advertise-peer-urls"] ?? peer}`,
      ...flags,
      "listen-metrics-urls": [flags["listen-metrics-urls"] ?? [], health].flat().join(),
    }).map(([flag, value]) => `--${flag}=${value}`);
    if (isQuorate) server.start(process.execPath, [MAIN, "serve", ...words]);
    else server.start(CURRENT_ETCD_PATH, words);
    const settled = async (): Promise<void> =>
      assert.ok(!server.isRunning || (await responds(`${health}/health`)), server.log);
    await eventually("the server starts", settled, { withinMs: 20_000 });
    assert.ok(server.isRunning, server.log);
    return server;
  };

  /**
   * Returns true if the peer listener accepts this TLS identity. Sends a read-only request in the server's peer
   * protocol.
   */
  const acceptsPeer = (url: string, options: Issued | { rejectUnauthorized?: boolean }): Promise<boolean> => {
    if (!isQuorate) return responds(`${url}/version`, { ca, ...options });
    const address = { host: "127.0.0.1", port: Number(new URL(url).port) };
    const network = {
      ...nodeNetwork,
      connect: async () => connectionOver(tls.connect({ ...address, ca, ...options })),
    };
    return queryCluster(nodeEnvironment({ network }), address, TIMEOUT_MS).then(
      () => true,
      () => false,
    );
  };

  const assertWarns = async (server: ServerProcess, warning: RegExp): Promise<void> => {
    if (isQuorate)
      await eventually("the server logs the expected warning", () => assert.match(server.log, warning), {
        withinMs: 10_000,
      });
  };

  suite(`TLS on ${name}`, { skip: !isQuorate && missing(CURRENT_ETCD), timeout: 600_000 }, () => {
    test("client certificates are checked against the CA, allowed host names and the current CRL", async (t) => {
      const url = await freeTlsUrl();
      const hosts = ["app.test"];
      const [ann, bob] = [pki.issue("ann", { hosts }), pki.issue("bob", { hosts })];
      const issuer = pki.issue("intermediate", { isCa: true });
      const chained = { ...pki.issue("chained", { hosts, issuer }), agent: new Agent() };
      const crl = pki.crl([bob], "DER");
      await serve(t, url, await freeUrl(), {
        ...CLIENT_TLS,
        "trusted-ca-file": pki.ca.certFile,
        "client-crl-file": crl,
        "client-cert-allowed-hostname": "app.test,a.pods.test,127.0.0.9",
      });
      const accepts = (options: RequestOptions): Promise<boolean> => responds(`${url}/version`, { ca, ...options });
      await assertServesGrpc(url, { tls: { ca, cert: ann.cert, key: ann.key } });
      assert.equal(await accepts({}), false);
      assert.equal(await accepts(bob), false);
      assert.equal(await accepts(pki.issue("wildcard", { hosts: ["*.pods.test"] })), true);
      assert.equal(await accepts(pki.issue("ip", { hosts: ["127.0.0.9"] })), true);
      assert.equal(await accepts(pki.issue("app.test", { hosts: [] })), false);

      // Agents cache TLS sessions and try to resume them.
      const resuming = [
        chained,
        { ...chained, agent: new Agent({ maxVersion: "TLSv1.2" }) },
        { ...ann, agent: new Agent() },
        { ...ann, agent: new Agent({ maxVersion: "TLSv1.2" }) },
      ];
      for (const client of resuming) assert.equal(await accepts(client), true);
      pki.crl([ann, issuer], "DER", crl);
      for (const client of [...resuming, ...resuming]) assert.equal(await accepts(client), false);
      assert.equal(await accepts(bob), true);

      writeFileSync(crl, readFileSync(crl).subarray(0, -1));
      assert.equal(await accepts(bob), false);
      pki.crl([ann], "PEM", crl);
      assert.equal(await accepts(ann), false);
      assert.equal(await accepts(bob), isQuorate);
    });

    test("every certificate of a CA file is a trust anchor, and anyExtendedKeyUsage allows every usage", async (t) => {
      const [CA, HOST] = ["basicConstraints=critical,CA:TRUE", "subjectAltName=IP:127.0.0.1"];
      const ANY = "extendedKeyUsage=anyExtendedKeyUsage";
      const leaf = (issuers: readonly Issued[], ...extensions: string[]): Issued => {
        const issued = pki.custom("leaf", issuers[0] ?? null, [HOST, ...extensions]);
        return { ...issued, cert: [issued, ...issuers].map(({ cert }) => cert).join("") };
      };
      const issuing = pki.custom("issuing", pki.ca, [CA]);
      const sub = (...extensions: string[]): Issued => pki.custom("sub", issuing, extensions);
      const shallow = sub(`${CA},pathlen:0`);
      const upper = sub(CA);
      const lower = pki.custom("lower", upper, [CA]);
      const unordered = pki.custom("leaf", lower, [HOST, ANY]);
      const pinned = pki.custom("pinned", pki.ca, [HOST]);
      const member = pki.custom("member", issuing, [HOST, ANY]);
      const [caFile, certFile] = [pki.path(), pki.path()];
      writeFileSync(caFile, pinned.cert + issuing.cert);
      writeFileSync(certFile, member.cert + issuing.cert + ca);
      const [url, peer] = [await freeTlsUrl(), await freeTlsUrl()];
      const files = Object.entries({ "cert-file": certFile, "key-file": member.keyFile, "trusted-ca-file": caFile });
      const flags = files.flatMap(([flag, path]) => [[flag, path] as const, [`peer-${flag}`, path] as const]);
      const systemCas = { NODE_EXTRA_CA_CERTS: pki.ca.certFile, SSL_CERT_FILE: pki.ca.certFile };
      await serve(t, url, peer, Object.fromEntries(flags), systemCas);

      const cases: Record<string, readonly [Issued, boolean]> = {
        "issued by the intermediate": [leaf([issuing]), true],
        "listed itself": [pinned, true],
        "issued by a root in the member's chain file and the system store": [leaf([pki.ca]), false],
        "issued by a listed certificate that is no CA": [leaf([pinned]), false],
        "for servers only": [leaf([issuing], "extendedKeyUsage=serverAuth"), false],
        "any usage": [leaf([issuing], ANY), true],
        "CA with any usage": [leaf([sub(CA, ANY)]), true],
        "any usage, chain out of order": [
          { ...unordered, cert: unordered.cert + upper.cert + issuing.cert + lower.cert },
          true,
        ],
        "any usage, self-signed": [leaf([], ANY), false],
        "any usage, other CA": [leaf([pki.ca], ANY), false],
        "any usage, other CA with the same name": [leaf([pki.custom("issuing", null, [CA])], ANY), false],
        "any usage, issuer is no CA": [leaf([sub("basicConstraints=CA:FALSE")], ANY), false],
        "any usage, issuer is listed but no CA": [leaf([pinned], ANY), false],
        "any usage, CA for servers only": [leaf([sub(CA, "extendedKeyUsage=serverAuth")], ANY), false],
        "any usage, path too long": [leaf([pki.custom("deep", shallow, [CA]), shallow], ANY), false],
        "any usage, excluded name": [leaf([sub(CA, "nameConstraints=excluded;IP:127.0.0.0/255.0.0.0")], ANY), false],
        "any usage, unknown critical extension": [leaf([issuing], ANY, "1.2.3.4=critical,DER:0500"), false],
      };
      for (const [description, [{ cert, key }, expected]] of Object.entries(cases)) {
        const options = { cert, key, rejectUnauthorized: false };
        assert.equal(await responds(`${url}/version`, options), expected, description);
        assert.equal(await acceptsPeer(peer, options), expected, `peer: ${description}`);
      }
      for (const bits of [512, 1_024]) {
        const { cert, key } = pki.custom("leaf", issuing, [HOST, ANY], undefined, bits);
        // A 512-bit key is too short for the signatures of TLS 1.3.
        const lax = { rejectUnauthorized: false, ciphers: "DEFAULT:@SECLEVEL=0", maxVersion: "TLSv1.2" } as const;
        assert.equal(
          await responds(`${url}/version`, { cert, key, ...lax }),
          bits > 512,
          `a certificate with anyExtendedKeyUsage and a ${bits}-bit RSA key`,
        );
      }

      const identity = { cert: pinned.cert, key: pinned.key };
      for (const trusted of [issuing.cert, member.cert, pinned.cert.trim() + issuing.cert]) {
        await assertServesGrpc(url, { tls: { ...identity, ca: trusted } });
      }
      for (const wrong of [{ ca: pinned.cert }, { ca: new Uint8Array(0) }, { ca: issuing.cert, serverName: "other" }]) {
        const dialler = grpcDialler(readEndpoint(url) as Endpoint, { tls: { ...identity, ...wrong } });
        await assert.rejects(dialler.dial(TIMEOUT_MS), /certificate/);
      }
    });

    test("peer certificates are checked against allowed CNs, the CRL and the source address", async (t) => {
      const url = await freeTlsUrl();
      const revoked = pki.issue("member");
      await serve(t, await freeUrl(), url, {
        ...PEER_MTLS,
        "peer-cert-allowed-cn": "member,second",
        "peer-crl-file": pki.crl([revoked], "DER"),
        "initial-advertise-peer-urls": url.replace("127.0.0.1", "127.0.0.2"),
      });
      assert.equal(await acceptsPeer(url, pki.issue("second")), true);
      for (const client of [{}, revoked, pki.issue("user")]) assert.equal(await acceptsPeer(url, client), false);
      const issuer = pki.issue("intermediate", { isCa: true });
      assert.equal(await acceptsPeer(url, pki.issue("member", { issuer })), true);
      const acceptsHosts = (...hosts: string[]): Promise<boolean> => acceptsPeer(url, pki.issue("member", { hosts }));
      assert.equal(await acceptsHosts(), true);
      assert.equal(await acceptsHosts("localhost"), true);
      assert.equal(await acceptsHosts("127.0.0.9"), false);
      assert.equal(await acceptsHosts("127.0.0.2"), isQuorate);
    });

    for (const skip of [true, false]) {
      test(`with --peer-skip-client-san-verification=${skip}, a peer certificate for another address is accepted only if the check is skipped`, async (t) => {
        const url = await freeTlsUrl();
        await serve(t, await freeUrl(), url, {
          ...PEER_MTLS,
          "peer-skip-client-san-verification": String(skip),
          "initial-advertise-peer-urls": url.replace("127.0.0.1", "127.0.0.2"),
        });
        assert.equal(await acceptsPeer(url, own), true);
        for (const host of ["127.0.0.2", "127.0.0.9"]) {
          assert.equal(await acceptsPeer(url, pki.issue("member", { hosts: [host] })), skip);
        }
      });
    }

    test("--cipher-suites restricts TLS 1.2 but not TLS 1.3, and one port can serve both TLS and plaintext", async (t) => {
      const [url, peer] = [await freeTlsUrl(), await freeTlsUrl()];
      const plain = url.replace("https", "http");
      const server = await serve(t, `${url},${plain}`, peer, {
        ...CLIENT_TLS,
        ...PEER_TLS,
        "cipher-suites":
          "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_RC4_128_SHA",
      });
      const accepts = (ciphers: string, maxVersion: tls.SecureVersion): Promise<boolean> =>
        responds(`${url}/version`, { ca, ciphers, maxVersion });
      assert.equal(await accepts("ECDHE-ECDSA-CHACHA20-POLY1305", "TLSv1.2"), true);
      assert.equal(await accepts("ECDHE-ECDSA-AES256-GCM-SHA384", "TLSv1.2"), false);
      assert.equal(await accepts("TLS_AES_256_GCM_SHA384", "TLSv1.3"), true);
      assert.equal(await responds(`${plain}/version`), true);
      await assertServesGrpc(plain);
      await assertServesGrpc(url, { tls: { ca } });
      assert.equal(await acceptsPeer(peer, {}), true);
      await assertWarns(server, /peers are not authenticated/);
    });

    test("auto TLS serves clients and peers, and --tls-min-version=TLS1.3 rejects TLS 1.2", async (t) => {
      const [url, peer] = [await freeTlsUrl(), await freeTlsUrl()];
      const flags = { "auto-tls": "true", "peer-auto-tls": "true" };
      const server = await serve(t, url, peer, { ...flags, "tls-min-version": "TLS1.3" });
      const generated = readFileSync(join(server.folder, "data/fixtures/client/cert.pem"), "utf8");
      await assertServesGrpc(url, { tls: { insecureSkipVerify: true } });
      assert.equal(await responds(`${url}/version`, { ca: generated }), true);
      assert.equal(await responds(`${url}/version`, { ca: generated, maxVersion: "TLSv1.2" }), false);
      assert.equal(await acceptsPeer(peer, { rejectUnauthorized: false }), true);
      await assertWarns(server, /peers are not authenticated/);
    });

    test("with separate ports, only the client port serves gRPC and only the HTTP and metrics ports serve /metrics; --tls-max-version=TLS1.2 rejects TLS 1.3", async (t) => {
      const [grpc, web, metrics] = [await freeTlsUrl(), await freeTlsUrl(), await freeTlsUrl()];
      const urls = { "listen-client-http-urls": web, "listen-metrics-urls": metrics };
      await serve(t, grpc, await freeUrl(), { ...CLIENT_TLS, ...urls, "tls-max-version": "TLS1.2" });
      await assertServesGrpc(grpc, { tls: { ca } });
      for (const url of [grpc, web, metrics]) {
        assert.equal(await responds(`${url}/metrics`, { ca }), url !== grpc);
        assert.equal(await respondsOnHttp2(url, "/metrics"), url !== grpc);
      }
      for (const url of [web, metrics])
        await assert.rejects(assertServesGrpc(url, { tls: { ca }, connectTimeoutMs: 1_000 }));
      assert.equal(await responds(`${web}/metrics`, { ca, minVersion: "TLSv1.3" }), false);
    });

    test("a server with only plaintext URLs ignores the TLS flags (Quorate logs a warning), and sends keepalive pings", async (t) => {
      const url = await freeUrl();
      const flags = { "cert-file": "absent", "client-cert-auth": "true", "grpc-keepalive-interval": "1s" };
      const server = await serve(t, url, await freeUrl(), { ...PEER_MTLS, ...flags });
      await assertServesGrpc(url);
      await assertWarns(server, /the client TLS flags do not apply to http:/);
      await assertWarns(server, /the peer TLS flags do not apply to http:/);
      const session = http2.connect(url);
      await once(session, "ping");
      session.destroy();
    });

    test("--client-cert-auth without a CA file rejects certificates from a private CA (Quorate refuses to start)", async (t) => {
      const url = await freeTlsUrl();
      const starting = serve(t, url, await freeUrl(), { ...CLIENT_TLS, "client-cert-auth": "true" });
      if (isQuorate) return await assert.rejects(starting, /without a CA: set --trusted-ca-file/);
      await starting;
      for (const client of [{}, own]) assert.equal(await responds(`${url}/version`, { ca, ...client }), false);
    });

    test("serves on Unix sockets, even if a killed server left a stale socket file", async (t) => {
      const url = `unix://${pki.path()}`;
      await (await serve(t, url, "unix://localhost:1", {})).kill();
      const { folder } = await serve(t, `${url},unixs://localhost:2`, "unix://localhost:1", {
        ...CLIENT_TLS,
        "listen-metrics-urls": "unix://localhost:3",
      });
      await assertServesGrpc(`unixs://${folder}/localhost:2`, { tls: { ca } });
      await assertServesGrpc(new URL(url));
      const metrics = async (): Promise<void> =>
        assert.ok(await responds("http://localhost/metrics", { socketPath: join(folder, "localhost:3") }));
      await eventually("metrics are served", metrics, { withinMs: 10_000 });
      const words = [
        "member",
        "add",
        "b",
        "--learner",
        "--peer-urls=unix://localhost:4",
        "--endpoints=unixs:localhost:2",
      ];
      const settings = [`--cacert=${pki.ca.certFile}`, "--dial-timeout=60s", "--command-timeout=60s"];
      const { stdout, stderr } = await quorate([...words, ...settings], { cwd: folder });
      assert.match(stdout, /b=unix:\/\/localhost:4/, stderr);
    });
  });
}
