/** Uses every call of a rate limiter with only its documented prefix, on a member and on etcd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { connect } from "../../../src/index.ts";
import { Auth } from "../../../src/shared/wire/gen/etcdserverpb/auth_pb.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { missingTarget } from "../../support/target.ts";

const PATIENT = { timeoutMs: 120_000 };
const [READ, READ_WRITE] = [0, 2] as const;
const RATE = { limit: 1_000, windowMs: 600_000 };
const PREFIXES = { root: null, gateway: "rate/", mailer: "rate/mail//", reader: "rate/" };

async function enableAuthentication(cluster: ClusterUnderTest): Promise<void> {
  const { client } = cluster.member(0);
  for (const [name, prefix] of Object.entries(PREFIXES)) {
    await client.call(Auth.method.roleAdd, { name }, PATIENT);
    if (prefix !== null) {
      const perm = {
        permType: name === "reader" ? READ : READ_WRITE,
        key: Buffer.from(prefix),
        rangeEnd: Buffer.from(prefixRange(prefix).rangeEnd),
      };
      await client.call(Auth.method.roleGrantPermission, { name, perm }, PATIENT);
    }
    await client.call(Auth.method.userAdd, { name, password: "secret" }, PATIENT);
    await client.call(Auth.method.userGrantRole, { user: name, role: name }, PATIENT);
  }
  await client.call(Auth.method.authEnable, {}, PATIENT);
}

for (const target of ["quorate", "etcd"] as const) {
  test(`a rate limiter needs only its own prefix on ${target}`, { skip: missingTarget(target) }, async (t) => {
    const cluster = await ClusterUnderTest.start({ size: 1, target, flags: ["--bcrypt-cost=4"] });
    t.after(() => cluster.stop());
    await enableAuthentication(cluster);
    const login = (name: string) =>
      connect(cluster.endpoints, { user: { name, password: "secret" }, connectTimeoutMs: PATIENT.timeoutMs });
    await using gateway = await login("gateway");
    await using mailer = await login("mailer");
    const [ofGateway, ofMailer] = [gateway.rateLimiter("mail", RATE), mailer.rateLimiter("mail", RATE)];

    // The gateway opens many windows at once. The mailer's shared read is refused, but its own limiter still works.
    const names = [...Array.from({ length: 70 }, (_, n) => `user/${n}`), "mail"];
    const takeAll = (q: typeof gateway, some = names) =>
      Promise.all(
        some.map((name) =>
          q
            .rateLimiter(name, RATE)
            .tryAcquire(PATIENT)
            .catch(({ code }) => code),
        ),
      );
    for (let round = 0; round < 2; round++) assert.deepEqual(new Set(await takeAll(gateway)), new Set([true]));
    const few = names.slice(-8);
    assert.deepEqual(
      await takeAll(mailer, few),
      few.map((name) => name === "mail" || "PERMISSION_DENIED"),
    );

    // A role that may only read is refused too, although its counts share a request.
    await using reader = await login("reader");
    assert.deepEqual(new Set(await takeAll(reader, few)), new Set(["PERMISSION_DENIED"]));

    // Contention makes both send nested comparisons.
    const busy = [ofGateway, ofMailer].map(async (limiter) => {
      for (let n = 0; n < 20; n++) await limiter.acquire(PATIENT);
    });
    await Promise.all(busy);

    const hasWaiters = (count: number) =>
      eventually(
        `${count} clients wait`,
        async () => {
          assert.equal(await gateway.kv.count({ prefix: "rate/mail//waiter/" }), count);
        },
        { withinMs: 30_000 },
      );
    await ofMailer.pause(600_000, PATIENT);
    const served: number[] = [];
    const calls: Promise<unknown>[] = [];
    for (const [at, limiter] of [ofGateway, ofMailer].entries()) {
      calls.push(limiter.acquire({ ...PATIENT, cost: 100 }).then(() => served.push(at)));
      await hasWaiters(at + 1);
    }
    assert.equal((await ofMailer.status(PATIENT)).paused, true);
    await ofMailer.resume(PATIENT);
    await Promise.all(calls);
    assert.deepEqual([served, (await ofMailer.status(PATIENT)).remaining], [[0, 1], RATE.limit - 243]);

    // A lower limit keeps a waiter in the queue, which both pass with nested comparisons.
    await hasWaiters(0);
    const stop = new AbortController();
    const blocked = gateway.rateLimiter("mail", { ...RATE, limit: 10 }).acquire({ cost: 1, signal: stop.signal });
    await hasWaiters(1);
    for (let n = 0; n < 3; n++) {
      for (const limiter of [ofGateway, ofMailer]) await limiter.acquire({ ...PATIENT, cost: 1 });
    }
    stop.abort();
    await assert.rejects(blocked, { code: "ABORTED" });
  });
}
