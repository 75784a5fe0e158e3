/** Tests TLS between real members, generated certificates, CRLs, Unix sockets and listener options. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import http2 from "node:http2";
import { join } from "node:path";
import { after, suite, type TestContext, test } from "node:test";
import { connect, start } from "../../src/index.ts";
import { startMember } from "../../src/server/member/member.ts";
import type { MemberOptions } from "../../src/server/member/member-options.ts";
import { openTlsContexts, tlsProblems } from "../../src/server/member/tls/contexts.ts";
import { keepSelfSigned } from "../../src/server/member/tls/self-signed.ts";
import { peerAddress } from "../../src/server/replica/peers.ts";
import { nullLogger } from "../../src/shared/node/logger.ts";
import { nodeNetwork } from "../../src/shared/node/network.ts";
import { RevocationList } from "../../src/shared/node/revocation-list.ts";
import { eventually } from "../support/eventually.ts";
import { freePort, freeUrl } from "../support/ports.ts";
import { type Issued, Pki } from "./tls-fixtures.ts";

type Options = Partial<MemberOptions>;

const SOON = { withinMs: 20_000 };
const YEAR_MS = 365 * 86_400_000;
const pki = new Pki();
after(() => pki.remove());

function mtls({ certFile, keyFile }: Issued): Options {
  return { peerCertFile: certFile, peerKeyFile: keyFile, peerTrustedCaFile: pki.ca.certFile };
}

function memberOptions(urls: readonly string[], index: number, options: Options): MemberOptions {
  const clientUrls = [`unix://${pki.path()}`];
  const peerUrls = urls.slice(index, index + 1);
  return {
    name: `m${index}`,
    dataDir: pki.path(),
    listenClientUrls: clientUrls,
    advertiseClientUrls: clientUrls,
    listenPeerUrls: peerUrls,
    initialAdvertisePeerUrls: peerUrls,
    initialCluster: urls.map((url, at) => ({ name: `m${at}`, peerUrls: [url] })),
    initialClusterState: "new",
    initialClusterToken: "tls",
    ...options,
  };
}

function tcp(...schemes: string[]): Promise<string[]> {
  return Promise.all(schemes.map(async (scheme) => `${scheme}://127.0.0.1:${await freePort()}`));
}

interface Member {
  logs(warning: RegExp): Promise<void>;
  commits(): Promise<void>;
}

/** Starts a two-member cluster. A quorum needs both members, so a write commits only if their links work. */
async function pair(t: TestContext, urls: string[], first: Options, second = first): Promise<[Member, Member]> {
  const run = async (options: MemberOptions): Promise<Member> => {
    const lines: string[] = [];
    const member = await startMember({
      ...options,
      logger: { ...nullLogger, warn: (_, line) => void lines.push(line) },
    });
    t.after(() => member.stop({ handOver: false }));
    const write = async (): Promise<void> => {
      await using q = await connect(options.listenClientUrls);
      await q.kv.put("k", "v");
      assert.equal((await q.kv.get("k"))?.value, "v");
    };
    return {
      logs: (warning) =>
        eventually("the expected warning is logged", () => assert.match(lines.join("\n"), warning), SOON),
      commits: () => eventually("a write commits", write, SOON),
    };
  };
  return [await run(memberOptions(urls, 0, first)), await run(memberOptions(urls, 1, second))];
}

suite("peer TLS", { timeout: 600_000 }, () => {
  for (const schemes of [
    ["https", "https"],
    ["http", "https"],
    ["http", "http"],
  ]) {
    test(`with auto TLS enabled, two members connect when their peer URLs use ${schemes.join(" and ")}`, async (t) => {
      const [member] = await pair(t, await tcp(...schemes), { peerAutoTls: true });
      await member.commits();
    });
  }

  test("members connect over unix and unixs URLs", async (t) => {
    const urls = [`unix://${pki.path()}`, `unixs://${pki.folder}/localhost:1`];
    const [member] = await pair(t, urls, mtls(pki.issue("member", { hosts: ["localhost"] })));
    await member.commits();
  });

  test("the CRL applies to server and client certificates until it is replaced", async (t) => {
    const [server, client] = [pki.issue("server"), pki.issue("client")];
    const serial = ({ cert }: Issued): string => new X509Certificate(cert).serialNumber;
    const peerCrlFile = pki.crl([server, client], "PEM");
    const [strict, revoked] = await pair(
      t,
      await tcp("https", "https"),
      { ...mtls(pki.issue("member")), peerCrlFile },
      { ...mtls(server), peerClientCertFile: client.certFile, peerClientKeyFile: client.keyFile },
    );
    await strict.logs(new RegExp(`cannot connect to .* ${serial(server)} is revoked`, "i"));
    await strict.logs(new RegExp(`rejected connection on peer endpoint.* ${serial(client)} is revoked`, "i"));
    await revoked.logs(/remote error: tls: bad certificate/);
    pki.crl([], "PEM", peerCrlFile);
    await strict.commits();
  });

  test("if two members reject the names in each other's certificates, each logs both its own rejection and its peer's", async (t) => {
    const [a, b] = await pair(
      t,
      await tcp("https", "https"),
      { ...mtls(pki.issue("a")), peerCertAllowedCn: ["a"] },
      { ...mtls(pki.issue("b")), peerCertAllowedHostname: ["b.test"] },
    );
    await a.logs(/cannot connect to .* CN "b" is not a/);
    await b.logs(/cannot connect to .* not valid for b\.test/);
    for (const member of [a, b]) await member.logs(/remote error: tls: bad certificate/);
  });

  test("a member named quorate-member refuses other names from its CA, unless they are listed or have another CA", async (t) => {
    const [member, user] = [mtls(pki.issue("quorate-member")), mtls(pki.issue("reader"))];
    const dialsAsUser = { ...member, peerClientCertFile: user.peerCertFile, peerClientKeyFile: user.peerKeyFile };
    const [strict] = await pair(t, await tcp("https", "https"), member, dialsAsUser);
    await strict.logs(/rejected connection on peer endpoint.* CN "reader" is not quorate-member/);

    const ca = pki.issue("another CA", { isCa: true, issuer: undefined });
    const peerTrustedCaFile = pki.path();
    writeFileSync(peerTrustedCaFile, readFileSync(pki.ca.certFile, "utf8") + readFileSync(ca.certFile, "utf8"));
    for (const [first, second] of [
      [member, member],
      [{ ...member, peerCertAllowedCn: ["quorate-member", "reader"] }, user],
      [
        { ...member, peerTrustedCaFile },
        { ...mtls(pki.issue("b", { issuer: ca })), peerTrustedCaFile },
      ],
    ])
      await (await pair(t, await tcp("https", "https"), first, second))[0].commits();
  });

  test("a member with only TLS URLs uses TLS for an http:// URL in the member list", async (t) => {
    const [url = ""] = await tcp("https");
    using encryptions = await openTlsContexts(memberOptions([url], 0, mtls(pki.issue("member"))), nullLogger);
    const address = peerAddress(await freeUrl());
    const listener = await nodeNetwork.listen(address, (connection) => connection.write([Buffer.from("plaintext")]));
    t.after(() => listener.close());
    await assert.rejects(encryptions.peerNetwork.connect(address, 60_000), /does not use TLS/);
  });
});

test("an embedded member keeps its generated certificate across restarts", async () => {
  const options = {
    dataDir: pki.path(),
    listenClientUrls: await tcp("https"),
    autoTls: true,
    selfSignedCertValidity: 3,
  };
  await (await start(options)).close();
  const ca = readFileSync(join(options.dataDir, "fixtures/client/cert.pem"), "utf8");
  assert.equal(Math.round((Date.parse(new X509Certificate(ca).validTo) - Date.now()) / YEAR_MS), 3);
  assert.equal(statSync(join(options.dataDir, "fixtures/client/key.pem")).mode & 0o777, 0o600);
  await using _member = await start(options);
  await using q = await connect(options.listenClientUrls, { tls: { ca }, connectTimeoutMs: 60_000 });
  assert.ok(!(await q.kv.get("absent", { timeoutMs: 60_000 })));
});

test("a generated certificate is replaced when it is damaged, expired or about to expire", async (t) => {
  t.mock.timers.enable({ apis: ["Date", "setInterval"], now: Date.now() });
  let generated = 0;
  const options = {
    directory: pki.path(),
    hosts: [],
    years: 1,
    logger: {
      ...nullLogger,
      info: () => {
        generated++;
      },
    },
  };
  const restart = async (): Promise<number> => {
    using _files = await keepSelfSigned(options);
    return generated;
  };
  assert.deepEqual([await restart(), await restart()], [1, 1]);
  writeFileSync(join(options.directory, "key.pem"), pki.ca.key);
  assert.equal(await restart(), 2);
  t.mock.timers.tick(2 * YEAR_MS);
  assert.equal(await restart(), 3);
  t.mock.timers.tick(YEAR_MS - 24.5 * 3_600_000);
  using _running = await keepSelfSigned(options);
  assert.equal(generated, 3);
  t.mock.timers.tick(3_600_000);
  await eventually("the certificate is renewed", () => assert.equal(generated, 4), SOON);
});

test("a CRL file may contain several PEM lists, and an empty, invalid or missing file causes every certificate to be rejected", async () => {
  const revoked = [pki.issue("a"), pki.issue("b")];
  const listOf = (content: string | Uint8Array): RevocationList => {
    const path = pki.path();
    writeFileSync(path, content);
    return new RevocationList(path);
  };
  const both = listOf(revoked.map((one) => readFileSync(pki.crl([one], "PEM"), "utf8")).join(""));
  for (const { cert } of revoked)
    assert.match((await both.problem([`00${new X509Certificate(cert).serialNumber}`])) ?? "", /is revoked/);
  assert.equal(await both.problem(["01"]), null);
  for (const content of ["", pki.ca.cert, new X509Certificate(pki.ca.cert).raw]) {
    assert.match((await listOf(content).problem(["01"])) ?? "", /not a complete CRL/);
  }
  assert.match((await new RevocationList(pki.path()).problem(["01"])) ?? "", /cannot load the CRL/);
});

test("listen() refuses a path that is a socket in use or a regular file, and close() removes the listener's socket file", async () => {
  const listen = (path: string) =>
    nodeNetwork.listen(peerAddress(`unix://${path}`), (connection) => connection.destroy());
  const path = pki.path();
  const listener = await listen(path);
  await assert.rejects(listen(path), /the socket is in use/).finally((): unknown => listener.close());
  assert.equal(existsSync(path), false);
  await assert.rejects(listen(pki.ca.keyFile), /is not a socket/);
  assert.equal(readFileSync(pki.ca.keyFile, "utf8"), pki.ca.key);
  await assert.rejects(listen(path.padEnd(200, "x")), /200 bytes, limit is 10\d/);
});

test("socketReusePort lets two members bind the same ports", { skip: process.platform !== "linux" }, async (t) => {
  const [peerUrls, listenClientUrls] = [await tcp("http"), await tcp("http")];
  const run = async (socketReusePort: boolean): Promise<void> => {
    const member = await startMember(memberOptions(peerUrls, 0, { listenClientUrls, socketReusePort }));
    t.after(() => member.stop());
  };
  await run(true);
  await run(true);
  await assert.rejects(run(false), /EADDRINUSE/);
});

test("grpcKeepaliveMinTimeMs sets how often a client may ping", async (t) => {
  const survivesPings = async (grpcKeepaliveMinTimeMs: number): Promise<boolean> => {
    const url = await freeUrl();
    const member = await startMember(
      memberOptions(await tcp("http"), 0, { listenClientUrls: [url], grpcKeepaliveMinTimeMs }),
    );
    t.after(() => member.stop());
    const session = http2.connect(url).on("error", () => undefined);
    await once(session, "remoteSettings");
    for (let count = 0; count < 10 && !session.destroyed; count++) {
      await new Promise((resolve) => session.ping(() => setTimeout(resolve, 20)));
    }
    const survived = !session.destroyed;
    session.destroy();
    return survived;
  };
  assert.deepEqual([await survivesPings(1), await survivesPings(3_600_000)], [true, false]);
});

test("all invalid TLS options are reported together", () => {
  const problems = tlsProblems({
    listenMetricsUrls: ["unixs://metrics"],
    peerCertFile: "a",
    peerClientKeyFile: "b",
    peerCertAllowedCn: ["c"],
    peerCertAllowedHostname: ["d"],
    cipherSuites: ["AES128-SHA"],
    tlsMinVersion: "TLS1.3",
    tlsMaxVersion: "TLS1.2",
  });
  const expected = [
    /metrics secure url/,
    /only a/,
    /mutually exclusive/,
    /"AES128-SHA"/,
    /greater/,
    /only to TLS 1.2/,
    /only b/,
  ];
  assert.equal(problems.length, expected.length);
  for (const [at, pattern] of expected.entries()) assert.match(problems[at] ?? "", pattern);
  assert.match(tlsProblems({ autoTls: true, selfSignedCertValidity: 0 }).join(), /at least 1/);
  assert.match(tlsProblems({ tlsMinVersion: "TLS1.1" }).join(), /"TLS1.1"/);
});
