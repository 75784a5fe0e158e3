/** `{ lock }` and the order of fenced writes on real servers, for a user with only the documented permissions. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { connect as connectPostgres } from "../../src/backends/postgres/index.ts";
import { connect, json, put, type Quorate } from "../../src/index.ts";
import { CertificateAuthority } from "../cli/certificates.ts";
import { eventually } from "../support/eventually.ts";
import { MemberProcess } from "../support/member-process.ts";
import { freePorts } from "../support/ports.ts";
import { missingPostgres, startPostgres } from "../support/postgres-service.ts";
import { ETCD_TARGETS, missingTarget, type TargetName } from "../support/target.ts";
import { delay } from "./late-request.ts";

const CALL = { timeoutMs: 60_000 };
const PATIENT = { sessionTtlMs: 120_000, connectTimeoutMs: 60_000 };
const PASSWORD = "s3cret";
const READ_WRITE = ["chat/", "txn/write/chat/", "lock/room//", "session/", "queue/mail//"];
const READ_ONLY = ["txn/", "report/", "task/report//"];

async function checkFencing(t: TestContext, q: Quorate): Promise<void> {
  const log = q.kv.namespace("chat/").of(json<number>());
  const lock = await q.lock("room").acquire(CALL);
  const fenced = { ...CALL, lock };
  const read = async () => (await log.get("a", CALL))?.value;
  const writes = [
    (n: number) => log.put("a", n, fenced),
    (n: number) => log.if({ key: "b", exists: false }).then(put("a", n)).commit(fenced),
    (n: number) => log.transaction(async (tx) => tx.put("a", n), fenced),
    (n: number) => q.guard(lock).put("chat/a", `${n}`, CALL),
  ];
  for (const write of writes) {
    const deliver = await delay(q.store, () => write(-1));
    await write(1);
    assert.equal((await deliver()).succeeded, false);
    assert.equal(await read(), 1);
    const requests = (["txn", "put", "range"] as const).map((method) => t.mock.method(q.store, method).mock);
    await write(2);
    assert.deepEqual(
      requests.map((mock) => mock.callCount()),
      [1, 0, 0],
    );
    t.mock.restoreAll();
  }
  const early = await delay(q.store, () => log.put("a", 3, fenced));
  await early();
  assert.equal(await log.transaction(async (tx) => (await tx.get("a"))?.value, fenced), 3);
  const late = await delay(q.store, () => log.put("a", 4, fenced));
  assert.equal((await log.delete("a", { ...fenced, previous: true })).previous[0]?.value, 3);
  await late();
  assert.equal(await read(), undefined);

  const mail = q.queue("mail");
  const pause = await delay(q.store, () => mail.pause(CALL));
  await mail.resume(CALL);
  await pause();
  assert.equal(await mail.isPaused(CALL), false);

  await q.kv.delete(lock.key, { ...CALL, includeReserved: true });
  for (const write of [...writes, () => log.delete("a", fenced), () => log.transaction((tx) => tx.get("a"), fenced)])
    await assert.rejects(write(5), { code: "FENCED" });
  assert.equal(await read(), undefined);
}

/** etcd 3.4 checks no permissions in a nested transaction, so these calls must not nest their writes. */
async function checkRefusals(q: Quorate): Promise<void> {
  await using lock = await q.lock("room").acquire(CALL);
  const fenced = { ...CALL, lock };
  const writes = [
    () => q.kv.put("report/a", "", CALL),
    () => q.kv.put("report/a", "", fenced),
    () => q.kv.if({ key: "report/a", exists: false }).then(put("report/a", "")).commit(fenced),
    () => q.kv.transaction(async (tx) => tx.put("report/a", ""), fenced),
    () => q.tasks.type("report").setLimits("k", { rate: { limit: 1, windowMs: 1_000 } }, CALL),
    () => q.tasks.type("report").setLimits("k", { pausedAtLeastUntil: 8e15 }, CALL),
  ];
  for (const write of writes) await assert.rejects(write, { code: "PERMISSION_DENIED" }, String(write));
}

/** Starts three members that serve TLS, and creates the user `app`. */
async function secureCluster(t: TestContext, target: TargetName) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-fencing-"));
  const authority = await CertificateAuthority.create();
  const { cert, key } = await authority.sign("member");
  const ca = readFileSync(authority.cacert, "utf8");
  const ports = await freePorts(6);
  const peers = ports.slice(3).map((port) => `http://127.0.0.1:${port}`);
  const members = peers.map(
    (peer, at) =>
      new MemberProcess(target, {
        name: `m${at}`,
        dataDir: join(folder, `m${at}`),
        listenClientUrl: `https://127.0.0.1:${ports[at]}`,
        listenPeerUrl: peer,
        advertisePeerUrl: peer,
        initialCluster: peers.map((url, n) => `m${n}=${url}`).join(),
        initialClusterState: "new",
        token: "fencing",
        engine: null,
        flags: ["--cert-file", cert, "--key-file", key],
      }),
  );
  t.after(async () => {
    for (const member of members) member.client.close();
    await Promise.all(members.map((member) => member.end("SIGKILL")));
    await authority[Symbol.asyncDispose]();
    rmSync(folder, { recursive: true, force: true });
  });
  for (const member of members) member.start();

  const http = (member: MemberProcess, path: string, body?: object) =>
    new Promise<string>((resolve, reject) => {
      const options = { ca, method: body === undefined ? "GET" : "POST", agent: false };
      request(member.settings.listenClientUrl + path, options, (response) => {
        text(response).then((page) => (response.statusCode === 200 ? resolve(page) : reject(new Error(page))), reject);
      })
        .on("error", reject)
        .end(JSON.stringify(body));
    });
  for (const member of members)
    await eventually("the member serves", () => http(member, "/v3/kv/range", { key: "YQ==" }), { withinMs: 120_000 });
  const auth = (path: string, body: object) => http(members[0], `/v3/auth/${path}`, body);
  for (const name of ["root", "app"]) {
    await auth("role/add", { name });
    await auth("user/add", { name, password: PASSWORD });
    await auth("user/grant", { user: name, role: name });
  }
  for (const prefix of [...READ_WRITE, ...READ_ONLY]) {
    const range = { key: btoa(prefix), range_end: btoa(`${prefix.slice(0, -1)}0`) };
    const permType = READ_ONLY.includes(prefix) ? "READ" : "READWRITE";
    await auth("role/grant", { name: "app", perm: { ...range, permType } });
  }
  await auth("enable", {});
  const connectTo = (...through: MemberProcess[]) =>
    connect(
      through.map(({ settings }) => settings.listenClientUrl),
      { ...PATIENT, tls: { ca }, user: { name: "app", password: PASSWORD } },
    );
  return { members, http, connectTo };
}

test("three members with TLS and roles", { timeout: 300_000 }, async (t) => {
  const { members, http, connectTo } = await secureCluster(t, "quorate");
  await using q = await connectTo(...members);
  await checkRefusals(q);
  await checkFencing(t, q);

  await t.test("a paused follower drops and counts a plain write that was cancelled meanwhile", async () => {
    const pages = await Promise.all(members.map((member) => http(member, "/metrics")));
    const follower = members[pages.findIndex((page) => /^etcd_server_is_leader 0$/m.test(page))];
    await using stuck = await connectTo(follower);
    await using other = await connectTo(...members.filter((member) => member !== follower));
    await stuck.kv.put("chat/plain", "first", CALL);
    follower.pause();
    await assert.rejects(stuck.kv.put("chat/plain", "old", { timeoutMs: 500 }), { code: "OUTCOME_UNKNOWN" });
    await other.kv.put("chat/plain", "new", CALL);
    follower.resume();
    const dropped = async () => /^quorate_proposals_dropped_total (.*)$/m.exec(await http(follower, "/metrics"))?.[1];
    await eventually("the write is dropped", async () => assert.equal(await dropped(), "1"), { withinMs: 60_000 });
    assert.equal((await other.kv.get("chat/plain", CALL))?.value, "new");
  });
});

for (const target of ETCD_TARGETS) {
  test(`${target} with TLS and roles`, { skip: missingTarget(target), timeout: 300_000 }, async (t) => {
    const { members, connectTo } = await secureCluster(t, target);
    await using q = await connectTo(...members);
    await checkRefusals(q);
    await checkFencing(t, q);
  });
}

test("PostgreSQL", { skip: missingPostgres("postgres"), timeout: 300_000 }, async (t) => {
  const service = await startPostgres("postgres");
  t.after(() => service.stop());
  await using q = await connectPostgres(service.address(service.port).url, PATIENT);
  await checkFencing(t, q);
});
