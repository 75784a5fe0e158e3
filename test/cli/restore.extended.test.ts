/**
 * Checks that `quorate backup` and `quorate restore` preserve fencing token order, the state of each primitive, and
 * users.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { connect, type Quorate, saga, storeBarrier } from "../../src/index.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { ETCD_TARGETS, missingTarget, type TargetName } from "../support/target.ts";
import { type CommandOutcome, quorate } from "./command.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-restore-"));
const file = join(folder, "backup.jsonl");
after(() => rmSync(folder, { recursive: true }));

const HOUR_MS = 3_600_000;

async function clusterFor(t: TestContext, target: TargetName = "quorate", size = 1): Promise<ClusterUnderTest> {
  const cluster = await ClusterUnderTest.start({ size, target });
  t.after(() => cluster.stop());
  return cluster;
}

function run(cluster: ClusterUnderTest, ...args: string[]): Promise<CommandOutcome> {
  return quorate([
    ...args,
    "--endpoints",
    cluster.endpoints.join(),
    "--command-timeout",
    "60s",
    "--dial-timeout",
    "60s",
  ]);
}

async function succeed(cluster: ClusterUnderTest, ...args: string[]): Promise<CommandOutcome> {
  const outcome = await run(cluster, ...args);
  assert.equal(outcome.code, 0, outcome.stderr);
  return outcome;
}

async function nextToken(cluster: ClusterUnderTest): Promise<bigint> {
  await using q = await connect(cluster.endpoints);
  return await q.lock("invoice").run(async ({ fence }) => fence);
}

test("fencing tokens keep increasing when a format 1 backup is restored twice, and when a backup made with --data-dir is restored", async (t) => {
  const head = '{"quorate":"backup","format":1,"revision":5000}\n';
  const end = JSON.stringify({ keys: 0, sha256: createHash("sha256").update(head).digest("hex") });
  writeFileSync(file, `\ufeff${head}${end}\n\n`.replaceAll("\n", "\r\n"));
  let last = 5_000n + 10n ** 12n;
  const restoreInto = async (cluster: ClusterUnderTest): Promise<void> => {
    const { stderr } = await succeed(cluster, "restore", file);
    assert.equal(stderr, "");
    await cluster.member(0).end("SIGKILL");
    cluster.member(0).start();
    await cluster.ready();
    const token = await nextToken(cluster);
    assert.ok(token > last && token < 10n ** 14n, `${token} after ${last}`);
    last = token;
  };
  await restoreInto(await clusterFor(t));
  const second = await clusterFor(t);
  await restoreInto(second);
  await second.member(0).end("SIGKILL");
  await succeed(second, "backup", file, "--data-dir", second.member(0).settings.dataDir);
  const third = await clusterFor(t, "quorate", 3);
  await restoreInto(third);
});

type Check = (restored: Quorate) => Promise<void>;

/** Each function prepares the state of one primitive, and returns a check to run on the restored cluster. */
const primitives: Record<string, (q: Quorate) => Promise<Check>> = {
  async "keys with a TTL"(q) {
    const lease = await q.store.grantLease(3_600);
    for (const key of ["ttl/a", "ttl/b"]) await q.kv.put(key, "1", { lease });
    return async (r) => {
      const { keys, ttlSeconds } = await r.store.leaseState((await r.kv.get("ttl/a"))?.lease ?? 0n, true);
      assert.deepEqual(keys.toSorted(), ["ttl/a", "ttl/b"]);
      assert.ok(ttlSeconds > 0 && ttlSeconds <= 3_600);
    };
  },
  async "counters, values and IDs"(q) {
    await q.counter("c").add(5);
    await q.shardedCounter("s").add(6);
    await q.atomicValue("v").set("a");
    const [block, snowflake] = [await q.blockIds("i").next(), await q.snowflakeIds("i").next()];
    return async (r) => {
      assert.deepEqual([await r.counter("c").add(1), await r.shardedCounter("s").get()], [6n, 6n]);
      assert.equal(await r.atomicValue("v").update((value) => `${value}b`), "ab");
      assert.ok((await r.blockIds("i").next()) > block);
      assert.ok((await r.snowflakeIds("i").next()) > snowflake);
    };
  },
  async "latch, barrier, semaphore and rate limiter"(q) {
    const rate = { limit: 1, windowMs: HOUR_MS };
    await q.latch("l").set(3);
    await q.latch("l").countDown();
    await q.barrier("b").close();
    await q.rateLimiter("r", rate).acquire();
    await q.semaphore("s", { permits: 1 }).acquire();
    return async (r) => {
      await r.latch("l").set(3);
      assert.equal(await r.latch("l").countDown(), 1);
      assert.equal(await r.barrier("b").isClosed(), true);
      assert.equal(await r.rateLimiter("r", rate).tryAcquire(), false);
      assert.equal(await r.semaphore("s", { permits: 1 }).tryAcquire(), null);
    };
  },
  async "queue order, deduplication IDs and attempts"(q) {
    for (const id of ["1", "2"]) await q.queue("ordered").send(id, { key: "k", id });
    await q.queue("retried").send("x");
    await using consumer = q.queue("retried").consumer();
    await (await consumer.receive())[0]?.retry();
    const [held] = await consumer.receive();
    assert.equal(held?.attempt, 2);
    await consumer.close();
    return async (r) => {
      assert.equal((await r.queue("ordered").send("again", { id: "1" })).duplicate, true);
      await r.queue("ordered").send("3", { key: "k" });
      await using ordered = r.queue("ordered").consumer();
      for (const expected of ["1", "2", "3"]) {
        const [message] = await ordered.receive();
        assert.equal(message?.value, expected);
        await message.ack();
      }
      await using retried = r.queue("retried").consumer();
      assert.equal((await retried.receive())[0]?.attempt, 3);
    };
  },
  async "topic offsets"(q) {
    await q.topic("t").publish("1", { key: "k" });
    await using consumer = q.topic("t").group("g").consumer();
    await (await consumer.receive())[0]?.ack();
    await consumer.close();
    const { offset } = await q.topic("t").publish("2", { key: "k" });
    return async (r) => {
      assert.ok((await r.topic("t").publish("3", { key: "k" })).offset > offset);
      await using resumed = r.topic("t").group("g").consumer();
      assert.equal((await resumed.receive())[0]?.offset, offset);
    };
  },
  async "task results, dependencies and schedules"(q) {
    const first = q.tasks.define("first", (length: number) => "x".repeat(length));
    await using _worker = first.start();
    const done = await first.submit(2_000, { id: "done" });
    await done.result();
    await q.tasks.type("second").submit(null, { id: "waiting", after: [done], queueMs: HOUR_MS });
    await q.schedules.put("hourly", { everyMs: HOUR_MS, task: "first" });
    const schedules = await q.schedules.list();
    return async (r) => {
      const again = await r.tasks.type("first").submit(1, { id: "done" });
      assert.deepEqual([again.duplicate, await again.result()], [true, "x".repeat(2_000)]);
      const second = r.tasks.define("second", async (_: null, context) => (await context.dependencies())[0]?.state);
      await using _resumed = second.start();
      assert.equal(await second.handle("waiting").result(), "done");
      assert.deepEqual(await r.schedules.list(), schedules);
    };
  },
  async "sagas, idempotency barriers and transactions"(q) {
    const plan = saga<null>().step("pay", {
      run: async (_, { key }) => {
        await storeBarrier(q.kv, "bank").once(key, async (tx) => tx.put("paid", "once"));
        return key;
      },
      compensate: () => undefined,
    });
    await using orders = q.sagas.define("order", plan);
    const { pay } = await (await orders.start(null, { id: "1" })).result();
    await q.transaction((tx) => tx.on(q.kv).put("balance", "1"));
    return async (r) => {
      const again = await r.sagas.type("order").start(null, { id: "1" });
      assert.deepEqual([again.duplicate, await again.result()], [true, { pay }]);
      await storeBarrier(r.kv, "bank").once(pay, async (tx) => tx.put("paid", "twice"));
      await r.transaction(async (tx) => tx.on(r.kv).put("balance", `${(await tx.on(r.kv).get("balance"))?.value}0`));
      assert.deepEqual([(await r.kv.get("paid"))?.value, (await r.kv.get("balance"))?.value], ["once", "10"]);
    };
  },
  async "service instances can register again"(q) {
    const instance = { service: "web", id: "1", address: "127.0.0.1", port: 80 };
    await q.services.register(instance);
    return async (r) => assert.equal((await r.services.register(instance)).registered, true);
  },
};

for (const target of ["quorate", ...ETCD_TARGETS] as const) {
  test(`primitives keep working after their backup is restored into a new ${target} cluster`, {
    skip: missingTarget(target),
  }, async (t) => {
    const [old, fresh] = [await clusterFor(t, target), await clusterFor(t, target)];
    await using q = await connect(old.endpoints, { sessionTtlMs: HOUR_MS });
    const checks = new Map<string, Check>();
    for (const [name, prepare] of Object.entries(primitives)) checks.set(name, await prepare(q));
    await succeed(old, "backup", file);
    const { code, stderr } = await run(fresh, "restore", file);
    assert.equal(code, target === "quorate" ? 0 : 1, stderr);
    assert.equal(
      /FENCING TOKENS MAY GO BACKWARDS.*--bump-revision \d{13,14} --mark-compacted/s.test(stderr),
      target !== "quorate",
    );
    assert.match(stderr, /blockIds\(\) will repeat/);
    await using restored = await connect(fresh.endpoints);
    for (const [name, check] of checks) await t.test(name, () => check(restored));
  });
}

test("restore --merge into the source cluster keeps held locks, does not skip revisions, and accepts a value at the size limit", async (t) => {
  const cluster = await clusterFor(t);
  await using q = await connect(cluster.endpoints, { sessionTtlMs: HOUR_MS });
  await using _lock = await q.lock("job").acquire();
  const before = await q.lock("job").status();
  const { revision } = await q.kv.put("k", "x".repeat(1.5 * 1024 ** 2 - 7));
  await succeed(cluster, "backup", file);
  await q.kv.delete("k");
  await succeed(cluster, "restore", file, "--merge");
  assert.deepEqual(await q.lock("job").status(), before);
  assert.equal((await q.kv.get("k"))?.revision, revision + 2);
});

test("users, passwords and roles are restored, and only root can export them or raise the revision", async (t) => {
  const [old, fresh] = [await clusterFor(t), await clusterFor(t)];
  const setup = ["user add root:secret", "user add ann:hers", "role add reader", "user grant-role ann reader"];
  for (const line of setup) await succeed(old, ...line.split(" "));
  await succeed(old, "role", "grant-permission", "reader", "read", "", "--prefix");
  await succeed(old, "user", "grant-role", "root", "root");
  await succeed(old, "auth", "enable");
  const ann = ["--user", "ann:hers"];
  assert.match((await succeed(old, "backup", file, ...ann)).stderr, /users and roles are not saved/);
  await succeed(old, "backup", file, "--user", "root:secret");
  const downgrade = await run(old, "backup", file, ...ann);
  assert.equal(downgrade.code, 1);
  assert.match(downgrade.stderr, /has users and roles, which this user cannot read.*\.partial, and .* is unchanged/);
  for (const [args, reason] of [
    [[`${file}.partial`], /^2 .*saved without the root role.*--no-users/s],
    [[file, "--merge"], /^2 .*add --users.*--no-users/s],
  ] as const) {
    const { code, stderr } = await run(fresh, "restore", ...args);
    assert.match(`${code} ${stderr}`, reason);
  }
  await succeed(fresh, "user", "add", "root:other");
  assert.match((await run(fresh, "restore", file)).stderr, /root has another password/);
  await succeed(fresh, "user", "delete", "root");
  await succeed(fresh, "restore", `${file}.partial`, "--no-users");
  assert.match((await succeed(fresh, "restore", file)).stdout, /; 2 users, 1 role\n/);
  assert.equal((await succeed(fresh, "user", "list", "--user=root:secret")).stdout, "ann\nroot\n");
  assert.match((await run(fresh, "put", "k", "v", ...ann)).stderr, /permission denied/);
  assert.match((await run(fresh, "restore", file, ...ann)).stderr, /requires the root role; nothing was restored/);

  for (const target of ETCD_TARGETS) {
    await t.test(
      `a restore into ${target} needs authentication to be enabled there, and creates the users without passwords`,
      { skip: missingTarget(target) },
      async (sub) => {
        const etcd = await clusterFor(sub, target);
        assert.match((await run(etcd, "restore", file)).stderr, /cannot be restored into etcd.*--no-users/);
        for (const line of ["user add root:its", "user grant-role root root", "auth enable"])
          await succeed(etcd, ...line.split(" "));
        const restored = await succeed(etcd, "restore", file, "--user=root:its", "--revision=0");
        assert.match(restored.stderr, /passwords could not be restored for \["ann"\]/);
        const { stdout, stderr } = await succeed(etcd, "backup", join(folder, "etcd.jsonl"), "--user=root:its");
        assert.match(stdout + stderr, /2 users.*saved without passwords/s);
      },
    );
  }
});

test("fencing tokens keep increasing in a cluster with 16-digit revisions, and in clusters restored from its backups", async (t) => {
  const [old, fresh] = [await clusterFor(t), await clusterFor(t)];
  await succeed(fresh, "backup", file);
  await succeed(old, "restore", file, "--revision", String(Date.now() * 1_000));
  const first = await nextToken(old);
  await succeed(old, "restore", file, "--merge");
  const second = await nextToken(old);
  assert.ok(second > first + 1_000n, `${second} after ${first}`);
  await succeed(old, "backup", file);
  await succeed(fresh, "restore", file);
  assert.ok((await nextToken(fresh)) > second);
});
