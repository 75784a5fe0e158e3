/**
 * Tests Consul-specific cases that the conformance suite omits, such as `consul lock`, the stored layout, ACLs, TLS and
 * several agents.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { after, before, describe, type TestContext, test } from "node:test";
import {
  type Acquirable,
  type ConsulClient,
  type ConsulOptions,
  connect,
  type HeldLock,
  type QuorateError,
} from "../../../src/backends/consul/index.ts";
import type { Entry } from "../../../src/backends/consul/kv.ts";
import { type Certificate, CertificateAuthority } from "../../cli/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { freePort } from "../../support/ports.ts";
import { missing, output, run } from "../../support/programs.ts";
import { CONSUL, CONSUL_BINARY, ConsulServer } from "./server.ts";

const SLOW = { timeoutMs: 120_000 };
const token = randomUUID();
let server: ConsulServer;
let authority: CertificateAuthority;
let certificate: Certificate;

function open(options: ConsulOptions = {}, url = server.url): Promise<ConsulClient> {
  return connect(url, { token, sessionTtlMs: 120_000, connectTimeoutMs: 60_000, ...options });
}

async function entries(prefix: string): Promise<Entry[]> {
  return (await server.call<Entry[]>("GET", `kv/${prefix}/?recurse`)) ?? [];
}

async function lossOf({ signal }: HeldLock): Promise<string> {
  if (!signal.aborted) await once(signal, "abort");
  return (signal.reason as QuorateError).code;
}

function lockCommand(...args: string[]): string[] {
  return ["lock", `-http-addr=${server.origin}`, `-token=${token}`, ...args];
}

/** Resolves once `consul lock` holds the lock, with a function that makes it release the lock. */
async function nativeHolder(t: TestContext, name: string, permits: number): Promise<() => Promise<void>> {
  const args = lockCommand(`-n=${permits}`, "-pass-stdin", name, "echo held; cat");
  const child = spawn(CONSUL_BINARY, args, { stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => child.kill());
  const exited = once(child, "exit");
  assert.match(String(await Promise.race([once(child.stdout, "data"), exited])), /held/);
  return async () => {
    child.stdin.end();
    assert.deepEqual(await exited, [0, null]);
  };
}

async function assertNativeExcluded(name: string, permits: number): Promise<void> {
  const { stdout, stderr } = await run(
    CONSUL_BINARY,
    lockCommand(`-n=${permits}`, "-timeout=500ms", name, "echo held"),
  );
  assert.equal(stdout, "");
  assert.match(stderr, /timeout during lock acquisition/);
}

describe("Consul", { skip: missing(CONSUL), concurrency: 4, timeout: 600_000 }, () => {
  before(async () => {
    authority = await CertificateAuthority.create();
    certificate = await authority.sign("agent", "DNS:agent.test");
    const config = {
      ca_file: authority.cacert,
      cert_file: certificate.cert,
      key_file: certificate.key,
      verify_incoming_https: true,
    };
    server = await ConsulServer.start({ token, config });
  });
  after(async () => {
    await server.remove();
    await authority[Symbol.asyncDispose]();
  });

  for (const name of ["invoice/42", "Größe: 锁?"]) {
    test(`the lock ${name} and the consul lock command exclude each other`, async (t) => {
      await using q = await open();
      const first = await q.lock(name).acquire();
      await assertNativeExcluded(name, 1);
      const [release] = await Promise.all([nativeHolder(t, name, 1), first.release(SLOW)]);
      assert.equal(await q.lock(name).tryAcquire(SLOW), null);
      const [second] = await Promise.all([q.lock(name).acquire(), release()]);
      assert.ok(second.fence > first.fence);
    });
  }

  test("a semaphore shares its permits with consul lock -n", async (t) => {
    await using q = await open();
    const semaphore = q.semaphore("pool", { permits: 2 });
    const first = await semaphore.acquire();
    const release = await nativeHolder(t, "pool", 2);
    assert.equal(await semaphore.tryAcquire(SLOW), null);
    await assertNativeExcluded("pool", 2);
    await assert.rejects(q.semaphore("pool", { permits: 3 }).acquire(), { code: "MISMATCH" });
    await assert.rejects(q.lock("pool").acquire(), { code: "MISMATCH" });
    await Promise.all([semaphore.acquire(), release()]);
    await assertNativeExcluded("pool", 2);
    await first.release(SLOW);
    await (await nativeHolder(t, "pool", 2))();
  });

  test("acquiring a key that consul lock left behind yields a fencing token above the key's ModifyIndex", async () => {
    await using q = await open();
    await server.call("PUT", "kv/left/.lock?flags=3304740253564472344", "");
    const [left] = await entries("left");
    assert.ok(left && (await q.lock("left").acquire()).fence > left.ModifyIndex);
  });

  test("keys with foreign data cause MISMATCH and are left unchanged", async () => {
    await using q = await open();
    for (const key of [".lock", ".leader", ".counter"]) await server.call("PUT", `kv/foreign/${key}`, "mine");
    const stored = await entries("foreign");
    await assert.rejects(q.lock("foreign").acquire(), { code: "MISMATCH" });
    await assert.rejects(q.semaphore("foreign", { permits: 2 }).acquire(), { code: "MISMATCH" });
    await assert.rejects(q.election("foreign").campaign(), { code: "MISMATCH" });
    await assert.rejects(q.counter("foreign").set(1, SLOW), { code: "MISMATCH" });
    assert.deepEqual(await entries("foreign"), stored);
  });

  test("run() rejects if its key was deleted just before the release", async () => {
    await using q = await open();
    for (const resource of [q.lock("gone"), q.semaphore("gone", { permits: 2 }), q.election("gone")])
      await assert.rejects(
        resource.run(() => server.call("DELETE", "kv/gone/?recurse")),
        { code: "SESSION_LOST" },
      );
  });

  test("a holder notices that its key was deleted", async () => {
    await using q = await open();
    const held = await q.lock("deleted").acquire();
    await server.call("DELETE", "kv/deleted/.lock");
    assert.equal(await lossOf(held), "SESSION_LOST");
    await held.release(SLOW);
  });

  for (const kind of ["lock", "semaphore"] as const) {
    test(`a ${kind} is not immediately available after its holder's session is destroyed, unless lockDelayMs is 0`, async () => {
      for (const options of [{}, { lockDelayMs: 0 }]) {
        const name = randomUUID();
        using proxy = await FaultProxy.start(server.port);
        await using holder = await open(options, `consul://127.0.0.1:${proxy.port}`);
        await using other = await open();
        const resource = (q: ConsulClient): Acquirable =>
          kind === "lock" ? q.lock(name) : q.semaphore(name, { permits: 1 });
        const held = await resource(holder).acquire();
        // Freeze the connection, because a holder that detects the lost session would release the permit itself.
        proxy.freeze();
        await server.call("PUT", `session/destroy/${(await entries(name)).at(-1)?.Session}`);
        const next = await resource(other).tryAcquire(SLOW);
        proxy.heal();
        assert.equal(await lossOf(held), "SESSION_LOST");
        assert.equal(next !== null, "lockDelayMs" in options);
      }
    });
  }

  test("an election value of 256 KiB is stored, and a larger one is rejected with REQUEST_TOO_LARGE", async () => {
    await using q = await open();
    const value = "x".repeat(256 * 1024);
    const leadership = await q.election("large").campaign(value);
    await assert.rejects(leadership.proclaim(`${value}x`), { code: "REQUEST_TOO_LARGE" });
    assert.equal((await q.election("large").leader(SLOW))?.value, value);
  });

  test("the documented ACL policy permits locks, semaphores, elections and counters, and errors name the denied key or missing rule", async () => {
    const clientWith = async (Rules: string): Promise<ConsulClient> => {
      const Name = randomUUID();
      await server.call("PUT", "acl/policy", { Name, Rules });
      const created = await server.call<{ SecretID: string }>("PUT", "acl/token", { Policies: [{ Name }] });
      return open({ token: created?.SecretID ?? "" });
    };
    const keys = 'key_prefix "app/" { policy = "write" }';
    await using q = await clientWith(`${keys}\nsession_prefix "" { policy = "write" }`);
    const calls = (prefix: string): (() => Promise<unknown>)[] => [
      () => q.lock(`${prefix}/l`).run(async () => 1),
      () => q.semaphore(`${prefix}/s`, { permits: 2 }).run(async () => 1),
      () => q.election(`${prefix}/e`).run((leadership) => leadership.proclaim("b", SLOW)),
      () => q.counter(`${prefix}/c`).add(1, SLOW),
    ];
    for (const call of calls("app")) await call();
    for (const call of calls("other")) await assert.rejects(call, { code: "PERMISSION_DENIED", message: /other\// });
    await using sessionless = await clientWith(keys);
    await assert.rejects(sessionless.lock("app/l").acquire(), { code: "PERMISSION_DENIED", message: /session_prefix/ });
  });

  test("the client connects with mTLS, and each TLS misconfiguration fails with an error that identifies the cause", async () => {
    const url = `consuls://127.0.0.1:${server.httpsPort}`;
    const identity = { cert: readFileSync(certificate.cert), key: readFileSync(certificate.key) };
    const [ca, serverName] = [readFileSync(authority.cacert), "agent.test"];
    await using q = await open({ tls: { ...identity, ca, serverName } }, url);
    assert.equal(await q.counter("tls").add(1, SLOW), 1n);
    const fails = (options: ConsulOptions, at: string, message: RegExp): Promise<void> =>
      assert.rejects(open(options, at), { code: "UNAVAILABLE", message });
    await fails({ tls: { ...identity, serverName } }, url, /certificate.*tls\.ca/);
    await fails({ tls: { ...identity, ca } }, url, /altnames/);
    await fails({ tls: { ca, serverName } }, url, /tls\.cert/);
    await fails({}, url.replace("consuls", "consul"), /consuls:/);
    await fails({ tls: {} }, server.url, /does not use TLS/);
  });

  test("Consul's environment variables configure the client", async () => {
    const env = {
      CONSUL_HTTP_ADDR: `https://127.0.0.1:${server.httpsPort}`,
      CONSUL_HTTP_TOKEN_FILE: `${authority.cacert}.token`,
      CONSUL_CACERT: authority.cacert,
      CONSUL_CLIENT_CERT: certificate.cert,
      CONSUL_CLIENT_KEY: certificate.key,
      CONSUL_TLS_SERVER_NAME: "agent.test",
    };
    writeFileSync(env.CONSUL_HTTP_TOKEN_FILE, `${token}\r\n`);
    const program = `const { connect } = await import(process.argv[1]);
      const q = await connect("consul://", { connectTimeoutMs: 60_000 });
      console.log(String(await q.counter("env").add(7, { timeoutMs: 60_000 })));`;
    const module = import.meta.resolve("../../../src/backends/consul/index.ts");
    assert.equal(await output(process.execPath, ["--input-type=module", "-e", program, module], { env }), "7\n");
  });

  test("the client skips an unreachable agent and fails over from one that stops responding", async () => {
    using first = await FaultProxy.start(server.port);
    using second = await FaultProxy.start(server.port);
    second.freeze();
    await using q = await open(
      {},
      `consul://127.0.0.1:${await freePort()},127.0.0.1:${first.port},127.0.0.1:${second.port}`,
    );
    const held = await q.lock("agents").acquire();
    second.heal();
    first.freezeAfter("/v1/txn");
    assert.equal(await q.counter("agents").add(1, SLOW), 1n);
    assert.equal(await q.counter("agents").get(SLOW), 1n);
    await held.release(SLOW);
    assert.notEqual(await q.lock("agents").tryAcquire(SLOW), null);
  });

  test("serves more holders and waiters than the agent's limit of 200 connections, and leaves no keys behind", async () => {
    await using q = await open();
    const locks = Array.from({ length: 210 }, (_, i) => q.lock(`many/${i}`));
    const permits = Array.from({ length: 70 }, () => q.semaphore("many/permits", { permits: 70 }));
    const held = await Promise.all([...locks, ...permits].map((lock) => lock.acquire()));
    const waiters = locks.map(async (lock) => (await lock.acquire()).release(SLOW));
    assert.equal((await entries("many")).length, held.length + 1);
    await Promise.all([...waiters, ...held.map((lock) => lock.release(SLOW))]);
    assert.deepEqual(await entries("many"), []);
  });

  test("a counter keeps working after the session that owns its deduplication receipts is destroyed, and leaves no receipts", async () => {
    await using q = await open();
    const counter = q.counter("receipts");
    assert.equal(await counter.add(1, SLOW), 1n);
    await server.call("PUT", `session/destroy/${(await entries("receipts")).at(-1)?.Session}`);
    assert.equal(await counter.add(1, SLOW), 2n);
    await q.close(SLOW);
    const onlyValue = async (): Promise<void> =>
      assert.deepEqual(
        (await entries("receipts")).map(({ Key, Value }) => [Key, Value]),
        [["receipts/.counter", btoa("2")]],
      );
    await eventually("the receipts are deleted", onlyValue, { withinMs: 10_000 });
  });
});
