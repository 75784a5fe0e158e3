/** Public calls with one variable argument. Each returns what a program can observe of that argument's effect. */
import type * as Library from "../../../src/index.ts";
import type { Api } from "../scenarios/scenario.ts";
import { collect } from "../scenarios/scenario.ts";
import {
  count,
  falsy,
  flag,
  input,
  type Kind,
  list,
  milliseconds,
  noOptions,
  remark,
  result,
  sharedOptions,
  text,
} from "./values.ts";

export interface Context {
  readonly api: Api;
  /** The only client of an empty cluster. */
  readonly q: Library.Quorate;
}

/** A call with a revision as its argument needs a new cluster. One that waits for WebCrypto needs real time. */
export type Probe = readonly [
  kind: Kind,
  call: (context: Context, value: never) => unknown,
  needs?: "new cluster" | "real time",
];

const SECRET = "0123456789abcdef";
const WAIT = { timeoutMs: 20_000 };
const INSTANCE = { service: "s", id: "a", address: "a.test", port: 80 };
const NODES = [{ id: "a" }, { id: "b" }, { id: "c" }];
const FAST = { baseMs: 1 };
const short = milliseconds(2_000, 2_400);
const few = count(2, 3);
const noop = async (): Promise<void> => undefined;
const fail = (): Promise<never> => Promise.reject(new Error("failed"));
const codeOf = (error: Library.QuorateError): string => error.code;

function sleep({ q }: Context, ms: number): Promise<void> {
  return new Promise((resolve) => q.store.clock.after(ms, resolve));
}

/** When the promise settles, compared with a `short` time. */
async function timed(c: Context, promise: Promise<unknown>): Promise<string> {
  const start = c.q.store.clock.now();
  const settled = promise.then(
    () => "resolved",
    (error: Library.QuorateError) => (error.code === "INVALID_ARGUMENT" ? Promise.reject(error) : error.code),
  );
  const how = await Promise.race([settled, sleep(c, 7_000).then(() => "pending")]);
  return `${how} ${c.q.store.clock.now() - start < 900 ? "at once" : "later"}`;
}

async function keysOf({ q }: Context, options: never): Promise<string[]> {
  await Promise.all(["a", "b", "c", "d"].map((key) => q.kv.put(key, key)));
  return (await collect(q.kv.range({ prefix: "" }, options))).map(({ key, value }) => `${key}=${value}`);
}

async function task(
  { q }: Context,
  handler: Library.TaskHandler<unknown, unknown, unknown>,
  { define = {}, submit = {}, work = {}, value = null as unknown } = {},
): Promise<unknown> {
  const type = q.tasks.define("t", handler, define);
  type.start(work);
  return await (await type.submit(value, submit)).result(WAIT);
}

/** How often `run` calls a function that always fails, up to 10 times. */
async function attemptsOf(run: (failing: () => Promise<void>) => Promise<unknown>): Promise<number> {
  let attempts = 0;
  await run(() => (++attempts < 10 ? fail() : noop())).catch((error: unknown) => {
    if (attempts === 0) throw error;
  });
  return attempts;
}

async function saga(
  c: Context,
  step: object,
  { define = {}, start = {}, value = null as unknown } = {},
): Promise<unknown> {
  const plan = c.api.saga().step("a", { run: noop, ...step });
  return await (await c.q.sagas.define("s", plan, define).start(value, start)).result(WAIT);
}

async function message({ q }: Context, send: object, consumer: object = {}): Promise<Library.Delivery<string>> {
  await q.queue("q").send("v", send);
  const [first] = await q.queue("q").consumer(consumer).receive(WAIT);
  return first as Library.Delivery<string>;
}

/** The attempt that a processor completes, after its handler has failed once. */
async function processed(c: Context, options: object, queueOptions: object = {}): Promise<number> {
  const queue = c.q.queue("q", queueOptions);
  const { promise, resolve } = Promise.withResolvers<number>();
  queue.process(async ({ attempt }) => (attempt === 1 ? fail() : resolve(attempt)), options);
  await queue.send("v");
  return await Promise.race([promise, sleep(c, 7_000).then(() => 0)]);
}

async function published({ q }: Context, { topic = {}, publish = {}, group = {} } = {}): Promise<unknown> {
  await q.topic("t", topic).publish("v", publish);
  const [first] = await q.topic("t", topic).group("g", group).consumer().receive(WAIT);
  return [first?.value, first?.key, first?.headers];
}

async function scheduled({ q }: Context, options: object): Promise<unknown> {
  await q.schedules.put("s", { task: "t", ...options } as never);
  return (await q.schedules.list()).map(({ next: _, ...schedule }) => schedule);
}

async function registered({ q }: Context, options: object, filter: object = {}): Promise<unknown> {
  await q.services.register({ ...INSTANCE, ...options });
  const found = await q.services.instances("s", filter);
  return found.map(({ id, port, weight, zone, tags, metadata }) => ({ id, port, weight, zone, tags, metadata }));
}

/** Calls an HTTP participant in this process, whose handler is `work`. */
async function overHttp({ api }: Context, body: unknown, work: (body: unknown) => unknown): Promise<unknown> {
  const participant: Library.Participant<null> = {
    name: "p",
    begin: async () => ({ handle: null, prepare: fail, commitAlone: fail, rollback: noop }),
    commit: fail,
    abort: noop,
    status: async () => "unknown",
    inDoubt: async () => [],
  };
  const handler = api.participantHandler(participant, {
    secret: SECRET,
    work: (_handle, call) => work(call.body),
  });
  const fetch = (url: string, init: RequestInit): Promise<Response> => handler(new Request(url, init));
  const { handle } = await api.httpParticipant("p", "http://p.test", { secret: SECRET, fetch }).begin("t", {});
  return await handle.call("/", body);
}

function spread(placement: Library.Placement): unknown {
  return [..."abcdefgh"].map((key) => placement.locate(key)?.id);
}

async function whileHeld(c: Context, options: never): Promise<string> {
  await c.q.lock("l", { session: await c.q.session() }).acquire();
  return await timed(c, c.q.lock("l").acquire(options));
}

const KV: readonly Probe[] = [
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

const COORDINATION: readonly Probe[] = [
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
  [sharedOptions, async ({ q }, options) => (await q.session(options)).close()],
  [few, ({ q }, permits) => q.semaphore("s", { permits }).run(async () => 1, { permits: 2 })],
  [text, async ({ q }, value) => (await q.election("e").campaign(value), (await q.election("e").leader())?.value)],
  [
    text,
    async ({ q }, value) => (
      await q.rankedElection("e").campaign({ number: 1, value }), (await q.rankedElection("e").leader())?.value
    ),
  ],
  [short, async ({ q }, handOverMs) => void (await q.rankedElection("e", { handOverMs }).campaign({ number: 1 }))],
  [text, async ({ q }, name) => (await q.group("g").join(name ?? "a"), q.kv.count({ prefix: "group/" }))],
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

const WORK: readonly Probe[] = [
  [short, (c, delayMs) => timed(c, message(c, { delayMs }))],
  [few, async (c, priority) => (await message(c, { priority })).value],
  [text, async (c, id) => (await message(c, { id })).id],
  [text, async (c, key) => (await message(c, { key })).key],
  [text, async (c, affinity) => (await message(c, { affinity })).value],
  [text, async (c, value) => (await message(c, { headers: { value } })).headers],
  [falsy, async (c, headers) => ({ ...(await message(c, { headers })).headers })],
  [noOptions, async (c, options) => (await message(c, options)).value],
  [sharedOptions, async (c, options) => (await message(c, options, options)).value],
  [
    short,
    async (c, visibilityMs) => (await message(c, {}, { visibilityMs }), timed(c, c.q.queue("q").consumer().receive())),
  ],
  [short, async (c, pollMs) => (await message(c, {}, { pollMs })).value],
  [few, async (c, prefetch) => (await message(c, {}, { prefetch })).value],
  [
    short,
    async (c, delayMs) => (await (await message(c, {})).retry({ delayMs }), (await c.q.queue("q").length()).delayed),
  ],
  [remark, async (c, reason) => (await (await message(c, {})).reject(reason), (await c.q.queue("q").length()).dead)],
  [list(["a", "b"]), async ({ q }, values) => (await q.queue("q").sendAll(values)).length],
  [
    few,
    async (c, maxLength) => {
      const queue = c.q.queue("q", { maxLength });
      for (const value of "ab") await queue.send(value);
      return await timed(c, queue.send("c"));
    },
  ],
  [
    short,
    async ({ q }, dedupeMs) => (
      await q.queue("q", { dedupeMs }).send("v", { id: "a" }),
      (await q.queue("q", { dedupeMs }).send("v", { id: "a" })).duplicate
    ),
  ],
  [few, (c, attempts) => processed(c, { retry: FAST }, { attempts })],
  [few, (c, concurrency) => processed(c, { retry: FAST, concurrency })],
  [few, (c, attempts) => processed(c, { retry: { attempts } }, { attempts })],
  [short, (c, mostMs) => processed(c, { retry: { mostMs } })],
  [short, (c, baseMs) => processed(c, { retry: { baseMs } })],
  [few, (c, factor) => processed(c, { retry: { ...FAST, factor } })],
  [sharedOptions, (c, options) => processed(c, options, options)],
  [
    input,
    async ({ api, q }, value) => {
      const queue = q.queue("q", { codec: api.json() });
      await queue.send(value);
      return (await queue.consumer().receive())[0]?.value;
    },
  ],
  [few, (c, partitions) => published(c, { topic: { partitions } })],
  [milliseconds(60_000, 90_000), (c, retainMs) => published(c, { topic: { retainMs } })],
  [count(1_000, 9_000), (c, retainBytes) => published(c, { topic: { retainBytes } })],
  [flag, (c, retainUndone) => published(c, { topic: { retainUndone } })],
  [text, (c, key) => published(c, { publish: { key } })],
  [noOptions, (c, options) => published(c, { topic: options, publish: options, group: options })],
  [count(1, 9), (c, time) => published(c, { group: { from: { time } } })],
  [list(["a", "b"]), async ({ q }, values) => (await q.topic("t").publishAll(values)).length],
  [input, (c, value) => task(c, (received) => [received], { value })],
  [result, (c, value) => task(c, () => value)],
  [result, (c, value) => task(c, (_, { progress }) => progress(value))],
  [
    result,
    (c, value) =>
      task(c, (_, { attempt, state, checkpoint }) => (attempt > 1 ? [state] : checkpoint(value).then(fail)), {
        define: { retry: FAST },
      }),
  ],
  [result, (c, value) => task(c, () => Promise.reject(value), { define: { attempts: 1 } }).catch(codeOf)],
  [few, (c, attempts) => attemptsOf((failing) => task(c, failing, { define: { attempts, retry: FAST } }))],
  [
    short,
    (c, runMs) =>
      timed(
        c,
        task(c, () => sleep(c, 4_000), { define: { runMs, attempts: 1 } }),
      ),
  ],
  [
    short,
    (c, heartbeatMs) =>
      timed(
        c,
        task(c, () => sleep(c, 4_000), { define: { heartbeatMs, attempts: 1 } }),
      ),
  ],
  [
    short,
    (c, startMs) =>
      timed(
        c,
        task(c, () => sleep(c, 4_000), { define: { startMs, attempts: 1 } }),
      ),
  ],
  [short, (c, keepMs) => task(c, () => 1, { define: { keepMs } })],
  [few, (c, maxLength) => task(c, () => 1, { define: { maxLength } })],
  [few, (c, concurrency) => task(c, () => 1, { define: { perKey: { concurrency } }, submit: { key: "k" } })],
  [
    short,
    (c, windowMs) => task(c, () => 1, { define: { perKey: { rate: { limit: 1, windowMs } } }, submit: { key: "k" } }),
  ],
  [falsy, (c, perKey) => task(c, () => 1, { define: { perKey } })],
  [few, (c, capacity) => task(c, () => 1, { work: { capacity } })],
  [
    short,
    (c, delayMs) =>
      timed(
        c,
        task(c, () => 1, { submit: { delayMs } }),
      ),
  ],
  [short, (c, queueMs) => task(c, () => 1, { submit: { queueMs } })],
  [text, (c, affinity) => task(c, () => 1, { submit: { affinity } })],
  [text, (c, id) => task(c, (_, context) => context.id === String(id), { submit: { id } })],
  [list([{ type: "other", id: "none" }]), (c, after) => task(c, () => 1, { submit: { after, join: "settled" } })],
  [noOptions, (c, options) => task(c, () => 1, { define: options, submit: options, work: options })],
  [sharedOptions, (c, options) => task(c, () => 1, { define: options, submit: options, work: options })],
  [
    few,
    async ({ q }, limit) => {
      const type = q.tasks.type("t");
      for (const id of "abcd") await type.submit(null, { id });
      return (await collect(type.list({ limit }))).length;
    },
  ],
  [input, (c, value) => scheduled(c, { everyMs: 1_000, input: value })],
  [text, (c, value) => scheduled(c, { everyMs: 1_000, owner: value, payload: value, zone: value, tasks: value })],
  [result, (c, value) => scheduled(c, { cron: "0 9 * * *", tz: "UTC", extra: value })],
  [short, (c, everyMs) => scheduled(c, { everyMs })],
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
      return NODES.map(() => balancer.pick({ now: 0 })?.instance.id).sort();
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
      return NODES.map(() => balancer.pick({ now: 2 })?.instance.id).sort();
    },
  ],
];

export const PROBES: readonly Probe[] = [...KV, ...COORDINATION, ...WORK, ...TRANSACTIONS, ...DISCOVERY];
