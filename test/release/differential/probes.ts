/** Public calls with one variable argument. Each returns what a program can observe of that argument's effect. */
import {
  attemptsOf,
  codeOf,
  FAST,
  fail,
  few,
  firstPartition,
  keysOf,
  NODES,
  noop,
  overHttp,
  type Probe,
  registered,
  saga,
  short,
  sleep,
  spread,
  timed,
  WAIT,
  whileHeld,
} from "./calls.ts";
import { count, falsy, flag, input, list, noOptions, oneOf, remark, result, sharedOptions, text } from "./values.ts";
import { WORK } from "./work-probes.ts";

const KV: readonly Probe[] = [
  [
    oneOf(1, 15_000, Infinity),
    async ({ api, q }, outageTimeoutMs) => await new api.Quorate(q.store, { outageTimeoutMs }).kv.get("k"),
  ],
  [flag, async ({ api, q }, logger) => await new api.Quorate(q.store, { logger }).kv.get("k")],
  [few, (c, limit) => keysOf(c, { limit } as never)],
  [few, (c, pageSize) => keysOf(c, { pageSize } as never)],
  [flag, (c, reverse) => keysOf(c, { reverse } as never)],
  [flag, (c, keysOnly) => keysOf(c, { keysOnly } as never)],
  [noOptions, (c, options) => keysOf(c, options)],
  [
    few,
    async ({ q }, revision) => (
      await q.kv.put("k", "1"),
      await q.kv.put("k", "2"),
      await q.kv.put("k", "3"),
      (await q.kv.get("k", { revision }))?.value
    ),
    "new cluster",
  ],
  [
    few,
    async ({ q }, from) => (
      await q.kv.put("k", "1"),
      await q.kv.put("k", "2"),
      (await Promise.all([q.kv.watch("k", { from }).next(), q.kv.put("k", "3")]))[0].value?.value
    ),
    "new cluster",
  ],
  [
    few,
    async ({ q }, revision) => (await q.kv.put("k", "1"), (await q.kv.if({ key: "k", revision }).commit()).succeeded),
    "new cluster",
  ],
  [flag, async ({ q }, exists) => (await q.kv.if({ key: "k", exists }).commit()).succeeded],
  [
    flag,
    async ({ q }, previous) => (await q.kv.put("k", "1"), (await q.kv.put("k", "2", { previous })).previous?.value),
  ],
  [
    list(["delete"]),
    async ({ q }, without) => (
      await q.kv.put("k", "1"), (await q.kv.watch("k", { from: 1, without }).next()).value?.value
    ),
    "new cluster",
  ],
  [short, ({ q }, timeoutMs) => q.kv.get("k", { timeoutMs })],
  [short, ({ q }, maxStalenessMs) => q.kv.get("k", { consistency: { maxStalenessMs } })],
  [falsy, ({ q }, signal) => q.kv.get("k", { signal })],
  [noOptions, ({ q }, options) => q.kv.get("k", options)],
  [noOptions, async ({ q }, options) => (await q.kv.delete("k", options)).deleted],
  [few, ({ q }, attempts) => q.kv.transaction(async () => 1, { attempts })],
  [input, async ({ api, q }, value) => (await q.kv.of(api.json()).put("k", value), (await q.kv.get("k"))?.value)],
];

/**
 * No release applied a lock's `ttlMs`: e0cf9c7 ignored it, and 597440a rejected it. So a TTL that no lease can have,
 * such as 0 or "never", did not work there either.
 */
const usableTtl = short.map((edges) =>
  edges.filter(({ meant }) => Number(meant() ?? 1) > 0 && Number(meant() ?? 1) < 60_000),
);

const COORDINATION: readonly Probe[] = [
  [oneOf("pod-1", "é/1", 7), (c, instanceId) => firstPartition(c, { instanceId })],
  [oneOf(1, "1"), (c, minMembers) => firstPartition(c, { minMembers })],
  [short, (c, timeoutMs) => whileHeld(c, { timeoutMs } as never)],
  [sharedOptions, ({ q }, options) => q.lock("l", options).run(async () => 1, options)],
  [noOptions, ({ q }, options) => q.lock("l", options).run(async () => 1)],
  [noOptions, async ({ q }, options) => (await q.lock("l").acquire()).release(options)],
  [noOptions, ({ q }, options) => q.close(options)],
  [
    flag,
    (c, reentrant) => {
      const lock = c.q.lock("l", { reentrant });
      return timed(
        c,
        lock.run(() => lock.run(noop)),
      );
    },
  ],
  [
    remark,
    ({ q }, label) =>
      q.lock("l", { label }).run(async () => (await q.kv.range({ prefix: "lock/" }).next()).value?.value),
  ],
  [falsy, ({ q }, session) => q.lock("l", { session }).run(async () => 1)],
  [list(["a", "b"]), ({ q }, names) => q.multiLock(names).run(() => q.kv.count({ prefix: "lock/" }))],
  [short, async ({ q }, ttlMs) => (await q.store.keepLeaseAlive((await q.session({ ttlMs })).id)).ttlSeconds],
  [usableTtl, ({ q }, ttlMs) => q.lock("l", { ttlMs }).run(async () => 1)],
  [sharedOptions, async ({ q }, options) => (await q.session(options)).close()],
  [few, ({ q }, permits) => q.semaphore("s", { permits }).run(async () => 1, { permits: 2 })],
  [text, async ({ q }, value) => (await q.election("e").campaign(value), (await q.election("e").leader())?.value)],
  [
    text,
    async ({ q }, value) => (
      await q.rankedElection("e").campaign({ number: 1, value }), (await q.rankedElection("e").leader())?.value
    ),
  ],
  [flag, ({ q }, retryOnOutage) => q.election("e").keepLeading(async () => 1, "a", { retryOnOutage })],
  [flag, ({ q }, retryOnOutage) => q.rankedElection("e").keepLeading(async () => 1, { number: 1 }, { retryOnOutage })],
  [short, async ({ q }, handOverMs) => void (await q.rankedElection("e", { handOverMs }).campaign({ number: 1 }))],
  [text, async ({ q }, name) => (await q.group("g").join(name ?? "a"), q.kv.count({ prefix: "group/" }))],
  [noOptions, ({ q }, options) => q.counter("c", options).add()],
  [flag, ({ q }, options) => q.highRateCounter("c", options).add()],
  [few, async ({ q }, amount) => (await q.counter("c", { layout: "per-writer" }).add(), q.counter("c").add(amount))],
  [few, ({ q }, amount) => q.counter("c").add(amount)],
  [noOptions, ({ q }, options) => q.counter("c").add(1, options)],
  [
    few,
    async ({ q }, shards) => (await q.shardedCounter("c", { shards }).add(1), q.shardedCounter("c", { shards }).get()),
  ],
  [few, ({ q }, blockSize) => q.blockIds("b", { blockSize }).next()],
  [few, async ({ q }, n) => (await q.latch("l").set(n), q.latch("l").countDown())],
  [
    count(2, 2),
    async ({ q }, revision) => (
      await q.atomicValue("a").set("1"),
      await q.atomicValue("a").compareAndSet(revision, "2"),
      (await q.atomicValue("a").get()).value
    ),
    "new cluster",
  ],
  [
    short,
    async (c, windowMs) => {
      const limiter = c.q.rateLimiter("r", { limit: 1, windowMs });
      await limiter.acquire();
      return await timed(c, limiter.acquire());
    },
  ],
];

const TRANSACTIONS: readonly Probe[] = [
  [input, (c, value) => saga(c, { run: (received: unknown) => [received] }, { value })],
  [result, (c, value) => saga(c, { run: () => value })],
  [result, (c, value) => saga(c, { run: () => Promise.reject(value), retry: { attempts: 1 } }).catch(codeOf)],
  [few, (c, attempts) => attemptsOf((run) => saga(c, { run, retry: { ...FAST, attempts } }))],
  [short, (c, mostMs) => attemptsOf((run) => saga(c, { run, retry: { attempts: 2, mostMs } }))],
  [short, (c, baseMs) => attemptsOf((run) => saga(c, { run, retry: { attempts: 2, baseMs } }))],
  [few, (c, factor) => attemptsOf((run) => saga(c, { run, retry: { ...FAST, attempts: 2, factor } }))],
  [short, (c, timeoutMs) => timed(c, saga(c, { run: () => sleep(c, 4_000), timeoutMs, retry: { attempts: 1 } }))],
  [falsy, (c, compensate) => saga(c, { compensate })],
  [short, (c, timeoutMs) => timed(c, saga(c, { run: () => sleep(c, 4_000) }, { define: { timeoutMs } }))],
  [short, (c, keepMs) => saga(c, {}, { define: { keepMs } })],
  [few, (c, capacity) => saga(c, {}, { define: { capacity } })],
  [noOptions, (c, options) => saga(c, {}, { define: options, start: options })],
  [sharedOptions, (c, options) => saga(c, options, { define: options, start: options })],
  [
    remark,
    async (c, reason) => {
      const run = await c.q.sagas.define("s", c.api.saga().step("a", { run: () => sleep(c, 500) })).start(null);
      await run.cancel({ reason });
      return await run.result(WAIT).catch(codeOf);
    },
  ],
  [
    result,
    async ({ api, q }, value) =>
      (
        await q.tcc
          .define("t", api.tcc().service("a", { try: () => value, confirm: () => value, cancel: noop }))
          .start(null)
      ).result(WAIT),
  ],
  [
    result,
    async ({ api, q }, value) => {
      const barrier = api.storeBarrier(q.kv, "b");
      await barrier.once("a/run", () => value);
      return await barrier.once("a/run", fail);
    },
  ],
  [
    flag,
    async ({ api, q }, uniqueKeys) => {
      const run = await q.sagas.define("s", api.saga().step("a", { run: () => 1 }), { uniqueKeys }).start(null);
      return await run.result(WAIT);
    },
  ],
  [short, ({ api, q }, keepMs) => api.storeBarrier(q.kv, "b", { keepMs }).once("a/run", () => 1)],
  [
    short,
    (c, timeoutMs) =>
      timed(
        c,
        c.q.transaction(async (tx) => (await sleep(c, 4_000), tx.on(c.q.kv).put("k", "v")), { timeoutMs }),
      ),
  ],
  [few, ({ q }, attempts) => q.transaction(async () => 1, { attempts })],
  [result, ({ q }, value) => q.transaction(async () => value === undefined)],
  [input, (c, value) => overHttp(c, value, (body) => [body]), "real time"],
  [result, (c, value) => overHttp(c, null, () => value), "real time"],
];

const DISCOVERY: readonly Probe[] = [
  [count(80, 9_000), (c, port) => registered(c, { port })],
  [few, (c, weight) => registered(c, { weight })],
  [text, (c, zone) => registered(c, { zone })],
  [text, (c, value) => registered(c, { metadata: { value } })],
  [list(["v1"]), (c, tags) => registered(c, { tags })],
  [list(["v1"]), (c, tags) => registered(c, { tags: ["v1"] }, { tags })],
  [list(["up"]), (c, states) => registered(c, {}, { states })],
  [falsy, (c, checks) => registered(c, { checks })],
  [short, (c, everyMs) => registered(c, { checks: [{ name: "c", probe: noop, everyMs }] }, { states: "all" })],
  [noOptions, (c, filter) => registered(c, {}, filter)],
  [
    remark,
    async (c, reason) => (
      await registered(c, {}),
      await c.q.services.maintenance("s", "a", reason ?? ""),
      (await c.q.services.instances("s")).length
    ),
  ],
  [
    short,
    async (c, timeoutMs) => (
      await registered(c, {}), c.q.services.caller("s", { timeoutMs }).call(async ({ id }) => id)
    ),
  ],
  [
    few,
    async (c, attempts) => (
      await registered(c, {}),
      attemptsOf((failing) => c.q.services.caller("s").call(failing, { attempts, idempotent: true }))
    ),
  ],
  [
    flag,
    async (c, idempotent) => (
      await registered(c, {}), attemptsOf((failing) => c.q.services.caller("s").call(failing, { idempotent }))
    ),
  ],
  [text, async (c, key) => (await registered(c, {}), c.q.services.caller("s").call(async ({ id }) => id, { key }))],
  [
    short,
    async (c, attemptTimeoutMs) => (
      await registered(c, {}),
      c.q.services
        .caller("s", { attemptTimeoutMs })
        .call(async (_, { number }) => (number === 1 ? new Promise(() => undefined) : number), { idempotent: true })
    ),
  ],
  [
    flag,
    async (c, ignoreCase) => (
      await registered(c, {}), c.q.services.caller("s", { ignoreCase }).call(async ({ id }) => id)
    ),
  ],
  [
    flag,
    async (c, adaptive) => (
      await registered(c, {}), c.q.services.caller("s", { outliers: { adaptive } }).call(async ({ id }) => id)
    ),
  ],
  [
    text,
    async (c, keyHeader) => {
      for (const port of [1, 2]) await c.q.services.register({ service: "s", id: `${port}`, address: "h", port });
      const ports = new Set<string>();
      const fetch = async (url: URL) => (ports.add(url.port), new Response());
      await using call = c.api.serviceFetch(c.q.services, { policy: "consistentHash", keyHeader, fetch });
      for (let n = 0; n < 2; n++) await call("http://s/", { headers: { [keyHeader]: "k" } });
      if (ports.size > 1) throw new Error("the key was ignored");
      return ports;
    },
  ],
  [few, ({ api }, weight) => spread(api.rendezvous([{ id: "w", weight }, ...NODES]))],
  [count(10, 99), ({ api }, points) => spread(api.ring(NODES, { points }))],
  [count(1, 99), ({ api }, seed) => spread(api.ring(NODES, { seed }))],
  [list(NODES), ({ api }, nodes) => spread(api.ring(nodes))],
  [text, ({ api }, zone) => spread(api.ring([{ id: "z", zone }, ...NODES]))],
  [
    text,
    ({ api }, zone) => {
      const balancer = api.balancer({ zone });
      balancer.update([...NODES, { id: "z", zone }], 0);
      return new Set(NODES.map(() => balancer.pick({ now: 0 })?.instance.id));
    },
  ],
  [
    flag,
    ({ api }, shuffle) => {
      const balancer = api.balancer({ policy: "roundRobin", shuffle });
      balancer.update(NODES, 0);
      return new Set(NODES.map(() => balancer.pick({ now: 0 })?.instance.id)).size;
    },
  ],
  [few, ({ api }, factor) => api.locateBounded(api.ring(NODES), "k", () => 1, { factor })?.id],
  [few, ({ api }, n) => api.replicas(api.ring(NODES), "k", n).length],
  [
    flag,
    ({ api }, ok) => {
      const balancer = api.balancer({ outliers: { failures: 1 } });
      balancer.update(NODES, 0);
      balancer.pick({ now: 0 })?.ended({ now: 1, ok });
      return new Set(NODES.map(() => balancer.pick({ now: 2 })?.instance.id));
    },
  ],
];

export const PROBES: readonly Probe[] = [...KV, ...COORDINATION, ...WORK, ...TRANSACTIONS, ...DISCOVERY];
