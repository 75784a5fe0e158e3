/** Tests `followMembers` on three real members with TLS and roles. */
import assert from "node:assert/strict";
import { mkdtempDisposable, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Endpoint, parseEndpoints } from "../../../src/client/connection/grpc/endpoint.ts";
import { grpcDialler } from "../../../src/client/connection/grpc/grpc-dialler.ts";
import type { TlsOptions } from "../../../src/client/connection/grpc/options.ts";
import { Members } from "../../../src/client/connection/remote/members.ts";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { connect } from "../../../src/index.ts";
import { Auth } from "../../../src/shared/wire/gen/etcdserverpb/auth_pb.ts";
import * as methods from "../../../src/shared/wire/methods.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { eventually, within } from "../../support/eventually.ts";
import { MemberProcess } from "../../support/member-process.ts";
import { freePorts } from "../../support/ports.ts";
import { ETCD_TARGETS, missingTarget, type TargetName } from "../../support/target.ts";

const PATIENT = { timeoutMs: 60_000 };
const SOON = { withinMs: 30_000, everyMs: 100 };
const READ_WRITE = 2;
const USER = { name: "app", password: "secret" };

async function startMembers(target: TargetName, folder: string, flags: readonly string[]): Promise<MemberProcess[]> {
  const ports = await freePorts(6);
  const peerUrls = ports.slice(3).map((port) => `http://127.0.0.1:${port}`);
  return peerUrls.map((peerUrl, n) => {
    const member = new MemberProcess(target, {
      name: `m${n}`,
      dataDir: join(folder, `m${n}`),
      listenClientUrl: `https://127.0.0.1:${ports[n]}`,
      listenPeerUrl: peerUrl,
      advertisePeerUrl: peerUrl,
      initialCluster: peerUrls.map((url, at) => `m${at}=${url}`).join(),
      initialClusterState: "new",
      token: "follow-members",
      engine: null,
      flags,
    });
    member.start();
    return member;
  });
}

type AuthCall = readonly [method: keyof typeof Auth.method, request: object];

/** Enables authentication, with a user that has only the prefixes of a lock and of its own keys. */
const ADD_USERS: readonly AuthCall[] = [
  ...["root", USER.name].flatMap((name): AuthCall[] => [
    ["roleAdd", { name }],
    ["userAdd", { name, password: USER.password }],
    ["userGrantRole", { user: name, role: name }],
  ]),
  ...["app/", "lock/", "session/"].map((prefix): AuthCall => {
    const perm = {
      permType: READ_WRITE,
      key: Buffer.from(prefix),
      rangeEnd: Buffer.from(prefixRange(prefix).rangeEnd),
    };
    return ["roleGrantPermission", { name: USER.name, perm }];
  }),
  ["authEnable", {}],
];

/** Setting a password ends the user's tokens, even if it is the same one. */
const END_TOKENS: readonly AuthCall[] = [
  ["authenticate", { ...USER, name: "root" }],
  ["userChangePassword", USER],
];

async function administer(url: string, tls: TlsOptions, calls: readonly AuthCall[]): Promise<void> {
  const channel = await grpcDialler(parseEndpoints(url)[0] as Endpoint, { tls }).dial(PATIENT.timeoutMs);
  let metadata = {};
  try {
    for (const [method, request] of calls) {
      const { name, input, output } = Auth.method[method];
      const response = await channel.call(methods.generated(`Auth/${name}`, input, output, false), request, {
        ...PATIENT,
        metadata,
      });
      if ("token" in response) metadata = { authorization: response.token };
    }
  } finally {
    channel.close();
  }
}

for (const target of ["quorate", ...ETCD_TARGETS] as const) {
  const name = `on ${target}, a client keeps its lock and watch while its only endpoint is killed or frozen, and returns to it`;
  test(name, { skip: missingTarget(target), timeout: 600_000 }, async (t) => {
    await using folder = await mkdtempDisposable(join(tmpdir(), "quorate-follow-"));
    await using authority = await CertificateAuthority.create();
    const { cert, key } = await authority.sign("server");
    const tls = { ca: await readFile(authority.cacert) };
    const members = await startMembers(target, folder.path, [
      "--cert-file",
      cert,
      "--key-file",
      key,
      "--bcrypt-cost=4",
    ]);
    await using _members = {
      [Symbol.asyncDispose]: () => Promise.all(members.map((each) => each.end("SIGKILL"))),
    };
    const [given] = members as [MemberProcess];
    const url = given.settings.listenClientUrl;
    for (const { settings } of members) {
      await using probe = await connect(settings.listenClientUrl, { tls, connectTimeoutMs: 120_000 });
      await probe.kv.get("ready", PATIENT);
    }
    await administer(url, tls, ADD_USERS);

    const learn = t.mock.method(Members.prototype, "learn");
    const password = t.mock.fn(() => USER.password);
    const options = {
      tls,
      user: { ...USER, password },
      followMembers: true,

      connectTimeoutMs: 60_000,
    };
    await using q = await connect(url, options);
    const session = await q.session({ ttlMs: 120_000 }, PATIENT);
    const lock = await q.lock("held", { session }).acquire(PATIENT);
    const { revision } = await q.kv.put("app/step", "start", PATIENT);
    const changes = q.kv.watch("app/step", { from: revision + 1 })[Symbol.asyncIterator]();
    await eventually(
      "the members are learned",
      () => assert.equal(learn.mock.calls.at(-1)?.arguments[0].length, 2),
      SOON,
    );

    /** Waits until the client is on the given member or another, and makes a fenced write that its watch must see. */
    const step = async (value: string, isOnGiven: boolean): Promise<void> => {
      const change = changes.next();
      const check = async (): Promise<void> => {
        await q.kv.get("app/step", PATIENT);
        const { state } = q.store;
        assert.equal(state.is === "connected" && (state.endpoint === given.endpoint) === isOnGiven, true);
        await q.guard(lock).put("app/step", value, PATIENT);
      };
      await eventually(value, check, SOON);
      assert.ok((await q.store.keepLeaseAlive(session.id, PATIENT)).ttlSeconds > 0);
      // A write whose outcome was unknown is repeated, so the previous value may come again.
      let next = await within(`the watch of ${value}`, SOON.withinMs, change);
      while (next.value?.text() !== value) next = await within(`the watch of ${value}`, SOON.withinMs, changes.next());
    };
    await step("healthy", true);
    const logins = password.mock.callCount();
    await administer(url, tls, END_TOKENS);
    // etcd 3.4 lists its members without a login, so there the next step logs in.
    if (target !== "etcd")
      await eventually("the idle client logs in again", () => assert.ok(password.mock.callCount() > logins), SOON);
    await given.end("SIGKILL");
    await step("killed", false);
    await assert.rejects(q.kv.get("other", PATIENT), { code: "PERMISSION_DENIED" });
    given.start();
    await step("restarted", true);
    given.pause();
    await step("frozen", false);
    given.resume();
    await step("resumed", true);
    // The client closes its connection to the learned member, which moves the streams there too.
    await eventually(
      "only the given member is left",
      () => assert.equal((learn.mock.calls[0]?.this as Members | undefined)?.size, 1),
      SOON,
    );
    await step("disconnected", true);
    assert.equal(lock.held, true);
  });
}
