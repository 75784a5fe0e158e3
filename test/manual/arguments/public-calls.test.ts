/**
 * Public calls reject wrong types, out-of-range values and misspelled options, and warn once about other unknown
 * options.
 */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join as joinPath } from "node:path";
import { after, test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { memberOptions } from "../../../src/embedded/options.ts";
import * as api from "../../../src/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";
import { addClient } from "../../jobs/program.ts";
import { freeUrl } from "../../support/ports.ts";
import { assertInvalid, captureWarnings, untyped } from "./support.ts";

const noop = async (): Promise<void> => undefined;
const plus = (options: object, required: object): never => untyped({ ...required, ...options });
const url = new URL(await freeUrl());
const secret = "0123456789abcdef";
const dataDir = mkdtempSync(joinPath(tmpdir(), "quorate-arguments-"));
after(() => rmSync(dataDir, { recursive: true, force: true }));

const world = new MemoryWorld();
const { q } = addClient(world);
const [queue, topic, tasks, sagas] = [q.queue("a"), q.topic("a"), q.tasks.type("a"), q.sagas.type("a")];
const group = topic.group("g");
const caller = q.services.caller("a");
const instance = { service: "a", address: url.hostname, port: Number(url.port) };
const registration = await world.runUntil(q.services.register(instance));
const lock = await world.runUntil(q.lock("held").acquire());
await world.runUntil(queue.send("first"));
const [message] = await world.runUntil(queue.consumer().receive());

type Call = (options: never) => unknown;

const CALLS_WITH_TIMEOUT: readonly Call[] = [
  (o) => q.lock("a").acquire(o),
  (o) => q.lock("a").tryAcquire(o),
  (o) => q.lock("a").run(noop, o),
  (o) => q.lock("a").status(o),
  (o) => q.readWriteLock("a").status(o),
  (o) => lock.release(o),
  (o) => q.readWriteLock("a").read.acquire(o),
  (o) => q.readWriteLock("a").write.tryAcquire(o),
  (o) => q.multiLock(["a"]).acquire(o),
  (o) => q.multiLock(["a"]).tryAcquire(o),
  (o) => q.election("a").campaign("", o),
  (o) => q.election("a").leader(o),
  (o) => q.rankedElection("a").campaign({ number: 1 }, o),
  (o) => q.group("a").join("m", "", o),
  (o) => q.group("a").members(o),
  (o) => q.counter("a").add(1, o),
  (o) => q.counter("a").get(o),
  (o) => q.counter("a").set(1, o),
  (o) => q.shardedCounter("a").add(1, o),
  (o) => q.atomicValue("a").set("v", o),
  (o) => q.atomicValue("a").compareAndSet(0, "v", o),
  (o) => q.latch("a").set(1, o),
  (o) => q.latch("a").countDown(o),
  (o) => q.latch("a").wait(o),
  (o) => q.barrier("a").wait(o),
  (o) => q.barrier("a").open(o),
  (o) => q.doubleBarrier("a", { parties: 1 }).enter(o),
  (o) => q.partitions("a", { count: 1 }).ownerOf("k", o),
  (o) => q.blockIds("a").next(o),
  (o) => q.snowflakeIds("a").next(o),
  (o) => q.rateLimiter("a", { limit: 1, windowMs: 1 }).acquire(o),
  (o) => q.guard(lock).delete("k", o),
  (o) => q.guard(lock).commit(q.kv.if(), o),
  (o) => queue.length(o),
  (o) => queue.deadLetters.list(o).next(),
  (o) => topic.trim(o),
  (o) => group.create(o),
  (o) => group.lag(o),
  (o) => group.seek("latest", o),
  (o) => group.drop(o),
  (o) => group.deadLetters.list(o).next(),
  (o) => tasks.length(o),
  (o) => tasks.handle("t").result(o),
  (o) => tasks.handle("t").status(o),
  (o) => tasks.handle("t").cancel(o),
  (o) => q.tasks.types(o).next(),
  (o) => q.tasks.list(o).next(),
  (o) => q.tasks.pauseKey("k", o),
  (o) => q.tasks.resumeKey("k", o),
  (o) => q.schedules.list(o),
  (o) => q.schedules.delete("a", o),
  (o) => q.schedules.trigger("a", o),
  (o) => q.schedules.pause("a", o),
  (o) => q.schedules.resume("a", o),
  (o) => q.transactions.list(o),
  (o) => q.transactions.recover(o),
  (o) => sagas.start(null, o),
  (o) => sagas.handle("s").result(o),
  (o) => sagas.handle("s").cancel(o),
  (o) => sagas.operations.retry("s", o),
  (o) => sagas.operations.skip("s", "a", o),
  (o) => q.services.list(o),
  (o) => q.services.drain("a", "i", "", o),
  (o) => registration.release(o),
  (o) => caller.pick(o),
];

/**
 * Each call, paired with the names of the options to test. Options that take free text are left out. Nested options use
 * dotted paths.
 */
const CALLS: readonly (readonly [Call, string])[] = [
  ...CALLS_WITH_TIMEOUT.map((call) => [call, "timeoutMs signal"] as const),
  [(o) => q.kv.get("k", o), "timeoutMs revision consistency"],
  [(o) => q.kv.count("k", o), "timeoutMs revision"],
  [(o) => q.kv.put("k", "v", o), "timeoutMs lease previous"],
  [(o) => q.kv.delete("k", o), "timeoutMs previous"],
  [(o) => q.kv.range("k", o).next(), "timeoutMs limit pageSize reverse keysOnly revision"],
  [(o) => q.kv.watch("k", o), "signal from previous without"],
  [(o) => q.kv.cache("k", o), "timeoutMs"],
  [(o) => q.kv.if().commit(o), "timeoutMs consistency"],
  [(o) => q.kv.transaction(noop, o), "timeoutMs attempts"],
  [(o) => q.kv.transaction(async (tx) => tx.put("k", "v", o)), "lease"],
  [(o) => api.put("k", "v", o), "lease"],
  [(o) => new api.Quorate(q.store, o), "sessionTtlMs transactions.sweepMs transactions.auditMs"],
  [(o) => q.session(o), "ttlMs"],
  [(o) => q.close(o), "timeoutMs"],
  [(o) => q.lock("a", o), "session reentrant"],
  [(o) => q.readWriteLock("a", o), "session"],
  [(o) => q.multiLock(["a"], o), "session"],
  [(o) => q.election("a", o), "session"],
  [(o) => q.group("a", o), "session"],
  [(o) => q.rankedElection("a", o), "handOverMs"],
  [(o) => q.partitions("a", plus(o, { count: 1 })), "count handOverMs ttlMs"],
  [(o) => q.partitions("a", { count: 1 }).own(noop, o), "signal handOverMs"],
  [(o) => q.semaphore("a", o), "permits"],
  [(o) => q.doubleBarrier("a", o), "parties"],
  [(o) => q.rateLimiter("a", plus(o, { limit: 1, windowMs: 1 })), "limit windowMs"],
  [(o) => q.shardedCounter("a", o), "shards"],
  [(o) => q.blockIds("a", o), "blockSize"],
  [(o) => q.rankedElection("a").campaign(o), "number"],
  [(o) => q.barrier("a").close(o), "timeoutMs session"],
  [(o) => q.semaphore("a", { permits: 1 }).acquire(o), "timeoutMs permits"],
  [(o) => q.guard(lock).put("k", "v", o), "timeoutMs lease"],
  [(o) => q.election("a").observe(o), "signal"],
  [(o) => q.rankedElection("a").observe(o), "signal"],
  [(o) => q.group("a").watch(o), "signal"],
  [(o) => q.queue("a", o), "partitions maxLength dedupeMs attempts codec"],
  [(o) => queue.send("v", o), "timeoutMs delayMs priority headers"],
  [(o) => queue.sendAll(["v"], o), "timeoutMs delayMs"],
  [(o) => queue.consumer(o), "prefetch visibilityMs pollMs"],
  [(o) => queue.consumer().receive(o), "timeoutMs max"],
  [(o) => queue.process(noop, o), "concurrency pollMs retry.baseMs retry.factor retry.maxMs"],
  [(o) => message?.retry(o), "delayMs"],
  [(o) => q.topic("a", o), "partitions trimMs retainMs retainBytes retainUndone codec"],
  [(o) => topic.publish("v", o), "timeoutMs headers"],
  [(o) => topic.publishAll(["v"], o), "timeoutMs"],
  [(o) => topic.group("g", o), "attempts from from.time"],
  [(o) => group.consumer(o), "prefetch pollMs onLost"],
  [(o) => group.consumer().receive(o), "timeoutMs max"],
  [(o) => group.process(noop, o), "concurrency retry.baseMs"],
  [
    (o) => q.tasks.define("a", noop, o),
    "attempts runMs startMs heartbeatMs keepMs maxLength retry.baseMs perKey.concurrency perKey.rate.limit",
  ],
  [(o) => tasks.submit(null, o), "timeoutMs delayMs queueMs priority after join"],
  [(o) => tasks.run(null, o), "timeoutMs delayMs queueMs priority after join"],
  [(o) => tasks.work(noop, o), "concurrency"],
  [(o) => tasks.list(o).next(), "timeoutMs limit state"],
  [(o) => tasks.handle("t").progress(o).next(), "signal"],
  [(o) => q.schedules.put("a", plus(o, { task: "a", everyMs: 1_000 })), "everyMs missed"],
  [(o) => q.schedules.run(o), "signal"],
  [(o) => q.transaction(noop, o), "timeoutMs attempts"],
  [(o) => q.transactions.resolve("a", "aborted", o), "timeoutMs without"],
  [
    (o) => api.saga().step("a", plus(o, { run: noop })),
    "run compensate timeoutMs retry.attempts compensateRetry.baseMs",
  ],
  [
    (o) => api.tcc().service("a", plus(o, { try: noop, confirm: noop, cancel: noop })),
    "confirm timeoutMs endRetry.attempts",
  ],
  [(o) => q.sagas.define("a", api.saga().step("a", { run: noop }), o), "timeoutMs keepMs concurrency"],
  [(o) => sagas.operations.list(o).next(), "timeoutMs states"],
  [(o) => api.storeBarrier(q.kv, "a", o), "keepMs"],
  [(o) => api.storeBarrier(q.kv, "a").once("a/run", noop, o), "timeoutMs attempts"],
  [(o) => api.httpParticipant("a", url, plus(o, { secret })), "timeoutMs attemptTimeoutMs maxBytes fetch now"],
  [(o) => api.kvParticipant("a", q.kv, o), "locking lockTimeoutMs"],
  [
    (o) => api.participantHandler(api.storeParticipant("a", q.kv), plus(o, { secret, work: noop })),
    "work windowMs idleMs maxBranches maxBytes",
  ],
  [(o) => q.services.register(plus(o, instance)), "port weight tags metadata checks session"],
  [(o) => registration.update(o), "weight tags metadata"],
  [(o) => q.services.instances("a", o), "tags states"],
  [(o) => q.services.watch("a", o).next(), "tags states"],
  [(o) => q.services.watchAll(o).next(), "signal background"],
  [(o) => q.services.caller("a", o), "timeoutMs attempts isFailure policy filter.tags"],
  [(o) => caller.call(noop, o), "timeoutMs idempotent attempts"],
  [(o) => api.serviceFetch(q.services, o), "timeoutMs fetch"],
  [(o) => api.serviceDispatcher(q.services, o), "timeoutMs attempts"],
  [(o) => api.serviceInterceptor(q.services, o), "timeoutMs"],
  [(o) => api.httpCheck(url, o), "everyMs timeoutMs rise fall headers"],
  [(o) => api.grpcCheck(url.host, o), "everyMs tls"],
  [(o) => api.tcpCheck({ host: url.hostname, port: Number(url.port) }, o), "everyMs"],
  [(o) => api.commandCheck(["true"], o), "everyMs"],
  [(o) => api.ring([], o), "points seed"],
  [(o) => api.locateBounded(api.ring([]), "k", () => 0, o), "factor isExcluded"],
  [(o) => api.balancer(o), "policy outliers.failures outliers.baseMs slowStart.windowMs"],
  [
    (o) => api.connect(url, o),
    "timeoutMs connectTimeoutMs dialTimeoutMs keepaliveTimeMs maxRequestBytes sessionTtlMs tls.insecureSkipVerify transactions.sweepMs",
  ],
  [
    (o) => connectPostgres(`postgres://${url.host}/app`, o),
    "timeoutMs connectTimeoutMs maxConnections maxRequestBytes pollMs idleTimeoutMs historyMs guardTimeoutMs sessionTtlMs",
  ],
  [(o) => api.connect(plus(o, { endpoints: [url] })), "timeoutMs"],
  [(o) => api.start(plus(o, { dataDir })), "timeoutMs electionMs leaseReads sessionTtlMs"],
  [(o) => testCluster(o), "members clock engine logger"],
  [(o) => api.startMember(plus(o, memberOptions({ dataDir }))), "heartbeatMs snapshotCount listenClientUrls logger"],
];

for (const [call, names] of CALLS) {
  test(String(call), async () => {
    const run = (path: readonly string[], value: unknown): Promise<unknown> =>
      world.runUntil(Promise.resolve(call(untyped(path.reduceRight((inner, key) => ({ [key]: inner }), value)))));
    for (const name of names.split(" ")) {
      const path = name.split(".");
      await assertInvalid(() => run(path, "5s"), `${name} is "5s": give`);
      await assertInvalid(() => run(path, Number.NaN), `${name} is NaN: give`);
      await assertInvalid(() => run(path, -1.5), `${name} is -1.5: give`);
      const last = path.at(-1) ?? "";
      // A misspelled option is rejected only if the correct option is missing.
      const misspelled = { [last]: undefined, [last.replace(/[A-Z]/g, "_$&").toUpperCase()]: 1 };
      await assertInvalid(() => run(path.slice(0, -1), misspelled), name);
    }
  });
}

const MISTAKES: readonly (readonly [() => unknown, string])[] = [
  [() => q.lock(untyped(42)), "42 cannot name a lock"],
  [() => q.queue(untyped(1n)), "name is 1n"],
  [() => q.multiLock(untyped("ab")), 'names is "ab"'],
  [() => q.partitions("a", { count: 1 }).own(untyped(undefined)), "handler is undefined"],
  [() => q.partitions("a", { count: 1 }).partitionOf(untyped(undefined)), "key is undefined"],
  [() => q.lock("a").run(untyped(undefined)), "use is undefined"],
  [() => q.lock("a").acquire(untyped(5_000)), "options is 5000"],
  [() => q.kv.put("k", "v", untyped(60)), "options is 60"],
  [() => tasks.submit(null, untyped("id-1")), 'options is "id-1"'],
  [() => tasks.removeFailed(untyped(1)), "options is 1"],
  [() => q.tasks.type("a", untyped({ retry: false })), "retry is false"],
  [() => q.kv.put("k", "v", untyped({ lease: false })), "lease is false"],
  [() => q.semaphore("a", untyped({ permits: "" })), 'permits is ""'],
  [() => q.lock("a").acquire(untyped(lock.signal)), "options is an AbortSignal"],
  [() => q.guard(untyped(Promise.resolve(lock))), "held[0] is a Promise"],
  [() => q.semaphore("a", untyped(undefined)), "permits is undefined"],
  [() => q.election("a").campaign(untyped({ timeoutMs: 1 })), "value is an object"],
  [() => q.counter("a").add(2 ** 53), "is 9007199254740992"],
  [() => q.atomicValue("a").compareAndSet(untyped("one"), "v"), 'revision is "one"'],
  [() => q.kv.of(untyped(api.json)), "codec is a function"],
  [() => q.kv.get("k", { revision: 2 ** 53 }), "revision is 9007199254740992"],
  [() => q.kv.if({ key: "k", value: "v", version: 1 }), "one condition for each"],
  [() => q.kv.if({ key: "k", version: 1, is: untyped(">=") }), 'condition.is is ">="'],
  [() => q.kv.if().else(untyped([api.get("k")])), "operations[0] is an array"],
  [() => queue.sendAll(["a", "b"], { id: "one" }), "dropped as duplicates"],
  [() => queue.send("v", { delayMs: Infinity }), "delayMs is Infinity"],
  [() => message?.ack(untyped([{ key: "k", value: "v" }])), "operations[0] is an object"],
  [
    () => q.schedules.put("a", untyped({ task: "a", cron: "* * * * *", everyMs: 1_000 })),
    "exactly one of cron and everyMs",
  ],
  [() => q.transactions.resolve("a", untyped("commit")), 'outcome is "commit"'],
  [() => api.ring([{ id: "a" }]).locate(untyped(42)), "key is 42"],
  [() => api.ring([{ id: "a", weight: untyped("two") }]), 'is "two"'],
  [() => api.connect(untyped(undefined)), "endpoints is undefined"],
  [() => api.connect(url, { timeoutMs: 2 ** 31 }), "timeoutMs is 2147483648"],
  [() => api.connect(url, { user: untyped("root:secret") }), "user is not valid (string, not shown)"],
  [() => api.connect(new URL(`http://root:secret@${url.host}`)), "an endpoint contains credentials"],
  [() => api.connect(untyped({ hosts: url })), "use endpoints"],
  [() => tasks.submit(null, untyped({ delay: 1 })), "use delayMs"],
  [() => tasks.submit(null, untyped({ delaySeconds: 1 })), "use delayMs"],
  [() => tasks.submit(null, untyped({ jobId: "a" })), "use id"],
  [() => tasks.submit(null, untyped({ priorty: 1 })), "use priority"],
  [() => tasks.submit(null, untyped({ backoff: 1 })), "set retry in tasks.define()"],
  [() => tasks.work(noop, untyped({ parallelism: 2 })), "use concurrency"],
  [() => q.tasks.type("a", untyped({ retry: { maxDelay: 1 } })), "use retry.maxMs"],
  [() => q.schedules.put("a", untyped({ task: "a", cron: "* * * * *", tz: "Asia/Tokyo" })), "use timeZone"],
  [() => q.schedules.put("a", untyped({ task: "a", cron: "* * * * *", timezone: "Asia/Tokyo" })), "use timeZone"],
  [() => q.session(untyped({ ttl: 5 })), "use ttlMs"],
  [() => q.lock("a", untyped({ ttl: 5 })), "sessionTtlMs"],
  [() => q.lock("a").acquire(untyped({ retryCount: 5 })), "timeoutMs"],
  [() => q.kv.put("k", "v", untyped({ ttl: 5 })), "use { lease"],
];

for (const [call, text] of MISTAKES) {
  test(String(call), () => assertInvalid(() => world.runUntil(Promise.resolve(call())), text));
}

test("no warning is emitted for undefined, null or Infinity option values, or when a lock, handler context or listed schedule is passed as options", async (t) => {
  const warnings = captureWarnings(t);
  const write = async (_input: unknown, context: api.CallOptions): Promise<void> => {
    await q.kv.put("k", "v", context);
  };
  await world.runUntil(write(null, lock));
  await world.runUntil(caller.call(write));
  await world.runUntil(q.kv.get("k", { timeoutMs: Infinity }));
  await world.runUntil(queue.send("v", untyped({ delayMs: undefined, delay: undefined, id: null })));
  const type = q.tasks.define("context", write, { attempts: Infinity, runMs: Infinity, maxLength: Infinity });
  type.start();
  await world.runUntil((await world.runUntil(type.submit(null))).result());
  const saga = q.sagas.define("context", api.saga().step("a", { run: write, timeoutMs: Infinity }));
  await world.runUntil((await world.runUntil(saga.start(null))).result());
  await world.runUntil(q.schedules.put("s", { task: "a", everyMs: 1_000 }));
  for (const schedule of await world.runUntil(q.schedules.list())) await world.runUntil(q.schedules.put("s", schedule));
  assert.deepEqual(warnings, []);
});

test("if a held lock is passed as the options of another lock's acquire(), releasing the held lock rejects that acquire() with RELEASED", async () => {
  const outer = await world.runUntil(q.lock("outer").acquire());
  const waiting = assert.rejects(q.lock("held").acquire(outer), { code: "RELEASED" });
  await world.runUntil(Promise.all([outer.release(), waiting]));
});

test("the methods of a TCC service are called with the service as this", async (t) => {
  const warnings = captureWarnings(t);
  class Stock {
    confirmed = 0;
    timeout = "not an option";
    try(): void {}
    cancel(): void {}
    confirm(): void {
      this.confirmed++;
    }
  }
  const stock = new Stock();
  await world.runUntil(
    (await world.runUntil(q.tcc.define("t", api.tcc().service("stock", stock)).start(null))).result(),
  );
  assert.deepEqual([stock.confirmed, warnings], [1, []]);
});

test("connect accepts URL objects and { endpoints }", async (t) => {
  const warnings = captureWarnings(t);
  const limits = { timeoutMs: 60_000, connectTimeoutMs: 60_000 };
  await using member = await api.start({ dataDir, listenClientUrls: [url.origin], timeoutMs: 60_000 });
  await member.kv.put("k", "v");
  for (const endpoints of [url, [url], { endpoints: url.origin, sessionTtlMs: 5_000 }, { endpoints: [url] }]) {
    await using client = await api.connect(endpoints, limits);
    assert.equal((await client.kv.get("k"))?.value, "v");
  }
  assert.deepEqual(warnings, []);
});
