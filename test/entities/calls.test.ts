/** Calls of one key: their order, their cost, what they store, and their limits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../src/client/codec/index.ts";
import { json } from "../../src/client/kv/codec.ts";
import { MAX_CACHED_BYTES, RecordCache } from "../../src/entities/store/record-cache.ts";
import { defineWallets, scripted, setUp, writesIn } from "./world.ts";

test("concurrent calls of a key run in order and share one write, and a throw leaves out only its own call", async () => {
  const { run, connect } = setUp();
  const { q, requests } = connect();
  const ada = defineWallets(q).get("ada");
  await run(ada.deposit(1));
  requests.length = 0;
  const outcomes = await run(Promise.allSettled([ada.deposit(9), ada.withdraw(50), ada.withdraw(4), ada.balance()]));
  assert.deepEqual(
    outcomes.map(({ value, reason }) => value ?? reason.name),
    [10, "RangeError", 6, 6],
  );
  assert.equal(requests.length, 1);
});

test("a lone call of a cached key is one write, and a read or a call without a change is one request that writes nothing", async () => {
  const { run, connect } = setUp();
  const { q, requests } = connect();
  const wallets = defineWallets(q);
  await run(wallets.get("ada").deposit(1));
  const costOf = async (call) => {
    requests.length = 0;
    await run(call());
    return [requests.length, writesIn(requests).length];
  };
  assert.deepEqual(await costOf(() => wallets.get("ada").deposit(1)), [1, 1]);
  assert.deepEqual(await costOf(() => defineWallets(q).get("ada", { callId: "a" }).deposit(1)), [1, 1]);
  assert.deepEqual(await costOf(() => wallets.get("ada").balance()), [1, 0]);
  assert.deepEqual(await costOf(() => wallets.read("ada")), [1, 0]);
  const many = () => Promise.all(Array.from({ length: 30 }, (_, at) => wallets.get(`k${at}`).deposit(1)));
  assert.deepEqual(await costOf(many), [2, 1]);
  assert.deepEqual(await costOf(many), [1, 1]);
});

test("neither a result nor an error comes from a stale cache", async () => {
  const { run, connect } = setUp();
  const [a, b] = [defineWallets(connect().q), defineWallets(connect().q)];
  for (const [key, call, expected] of [
    ["query", (wallet) => wallet.balance(), 100],
    ["throw", (wallet) => wallet.withdraw(60), 40],
    ["same", (wallet) => wallet.set(1), 1],
  ]) {
    await run(a.get(key).set(1));
    await run(b.get(key).set(100));
    assert.equal(await run(call(a.get(key))), expected);
    assert.deepEqual(await run(b.read(key)), { cents: expected });
  }
});

test("reads of one key share one copy of its record, and calls of separate events share a request", async () => {
  const { run, connect } = setUp();
  const { q, requests } = connect();
  const wallets = defineWallets(q);
  await run(Promise.all([wallets.get("ada").set(1), wallets.get("bob").set(2)]));
  requests.length = 0;
  const names = Array.from({ length: 200 }, (_, at) => ["ada", "bob"][at % 2]);
  const states = await run(Promise.all(names.map((name) => wallets.read(name))));
  assert.deepEqual(
    states,
    names.map((name) => ({ cents: name === "ada" ? 1 : 2 })),
  );
  assert.equal(requests.length, 1);
  assert.equal(requests[0].success.filter(({ request }) => request.key === "entity/wallet//state/ada").length, 1);
  const later = async () => {
    for (let wait = 0; wait < 50; wait++) await Promise.resolve();
    await wallets.get("bob").deposit(1);
  };
  await run(Promise.all([wallets.get("ada").deposit(1), later()]));
  assert.equal(requests.length, 2);
});

test("four clients that keep calling one key all make progress, with under two writes for each call", async () => {
  const { world, run, connect } = setUp();
  const clients = Array.from({ length: 4 }, () => connect());
  for (const { q, store, requests } of clients) {
    store.faults.latencyMs = () => 0.3 + (0.4 * store.random.uint32()) / 2 ** 32;
    await run(defineWallets(q).get("hot").set(0));
    requests.length = 0;
  }
  let isBusy = true;
  const streams = clients.map(async ({ q }) => {
    let count = 0;
    for (const wallet = defineWallets(q).get("hot"); isBusy; count++) await wallet.deposit(1);
    return count;
  });
  await world.advance(400);
  isBusy = false;
  const counts = await run(Promise.all(streams));
  const total = counts.reduce((sum, count) => sum + count);
  const requests = clients.flatMap((client) => client.requests);
  assert.ok(Math.min(...counts) > total / 10, counts.join());
  assert.ok(writesIn(requests).length < 2 * total && requests.length < 2.3 * total, `${requests.length} for ${total}`);
  assert.deepEqual(await run(defineWallets(clients[0].q).read("hot")), { cents: total });
});

test("callers that have given up leave room in a key's queue", async () => {
  const { run, connect, refusal } = setUp();
  const wallets = defineWallets(connect().q);
  const stop = new AbortController();
  const left = wallets.get("hot", { signal: stop.signal }).deposit(1_000);
  const waiting = Array.from({ length: 9_999 }, () => wallets.get("hot").balance());
  stop.abort();
  const last = wallets.get("hot").deposit(1);
  await refusal(left, "ABORTED");
  assert.equal((await run(Promise.all([...waiting, last]))).at(-1), 1);
});

test("a distant client gets its calls in beside a stream of near ones, and no update is lost", async () => {
  const { world, run, connect } = setUp();
  const [near, far] = [connect(), connect()];
  far.store.faults.latencyMs = () => 20;
  let [isBusy, count] = [true, 0];
  const stream = (async () => {
    for (; isBusy; count++) await defineWallets(near.q).get("hot").deposit(1);
  })();
  await world.advance(20);
  const startedAt = far.store.clock.now();
  for (let call = 0; call < 2; call++) await run(defineWallets(far.q).get("hot").deposit(1_000));
  assert.ok(far.store.clock.now() - startedAt < 1_000);
  isBusy = false;
  await run(stream);
  assert.deepEqual(await run(defineWallets(near.q).read("hot")), { cents: count + 2_000 });
});

test("the claim of a dead client delays a call by half a second", async () => {
  const { run, connect, keys } = setUp();
  const { q, store } = connect();
  await run(q.kv.put("entity/wallet//claim/ada", "dead"));
  const startedAt = store.clock.now();
  await run(defineWallets(q).get("ada").deposit(1));
  assert.ok(Math.abs(store.clock.now() - startedAt - 550) < 50);
  assert.deepEqual(await keys(q, "entity/wallet//claim/"), []);
});

test("a return stores a new entity, a throw does not, and the caller gets the very error", async () => {
  const { run, connect } = setUp();
  const { type, call } = scripted(connect().q);
  const error = new Error("no");
  const fail = (entity) => {
    entity.state.count = 5;
    throw error;
  };
  assert.equal(await run(call(fail).catch((thrown) => thrown)), error);
  assert.equal(await run(type.read("k")), null);
  await run(call(() => undefined));
  assert.deepEqual(await run(type.read("k")), { count: 0 });
});

test("arguments are taken at the call, and a method cannot change a constant that initial() returns", async () => {
  const { run, connect } = setUp();
  const start = { items: [] };
  const carts = connect().q.entities.define("cart", {
    initial: () => start,
    methods: { add: (cart, item) => cart.state.items.push(item) },
  });
  const item = { name: "tea", at: new Date(5), tags: new Set([1n]) };
  const adding = carts.get("a").add(item);
  item.name = "changed";
  await run(adding);
  assert.deepEqual(await run(carts.read("a")), { items: [{ ...item, name: "tea" }] });
  assert.deepEqual(start, { items: [] });
});

test("an instance of an unregistered class is refused in the state, the arguments and the result", async () => {
  class Money {
    cents = 5;
  }
  class Amount {
    toJSON() {
      return "5";
    }
  }
  const { run, connect, refusal } = setUp();
  for (const options of [{}, { codec: json() }]) {
    const { type, call } = scripted(connect().q, options);
    for (const value of [new Money(), new Amount(), new (class Items extends Array {})()]) {
      const set = (entity) => void (entity.state.list = [{ value }]);
      await refusal(
        call(set),
        "INVALID_ARGUMENT",
        /entity "k" of "script": run\(\): the state would lose .* at \.list\[0\]\.value/,
      );
      await refusal(
        call(() => 1, value),
        "INVALID_ARGUMENT",
        /the arguments would lose/,
      );
      await refusal(
        call(() => value),
        "INVALID_ARGUMENT",
        /the result would lose .*classes/,
      );
    }
    assert.equal(await run(type.read("k")), null);
  }
  const classes = { Money: { class: Money, fromJSON: (fields) => Object.assign(new Money(), fields) } };
  const { type, call } = scripted(connect({ classes }).q);
  assert.ok((await run(call((entity, money) => (entity.state.money = money), new Money()))) instanceof Money);
  assert.ok((await run(type.read("k"))).money instanceof Money);
  await refusal(
    scripted(connect().q).call(() => 1),
    "CLASS_NOT_REGISTERED",
  );
});

test("an unregistered instance inside a registered one is refused, unless fromJSON creates it again", async () => {
  class Line {
    count = 1;
    isEmpty() {
      return this.count === 0;
    }
  }
  class Order {
    lines = [];
    gift = null;
  }
  const fromJSON = ({ lines, gift }) =>
    Object.assign(new Order(), { gift, lines: lines.map((line) => Object.assign(new Line(), line)) });
  for (const codec of [undefined, structured()]) {
    for (const toJSON of [undefined, ({ lines, gift }) => ({ lines, gift })]) {
      const { run, connect, refusal } = setUp();
      const { q } = connect({ classes: { Order: { class: Order, fromJSON, toJSON } } });
      const { type, call } = scripted(q, { codec, initial: () => new Order() });
      await run(call((order) => order.state.lines.push(new Line())));
      const addGift = (order) => void (order.state.gift = new Line());
      await refusal(call(addGift), "INVALID_ARGUMENT", /the state would lose a Line at \.gift/);
      const { lines, gift } = await run(type.read("k"));
      assert.deepEqual([lines, gift], [[new Line()], null]);
    }
  }
});

test("an optional argument that is undefined gets its default with json(), in a call, a message and an alarm", async () => {
  const { world, run, connect } = setUp();
  const note = (log, text = "default") => log.state.push(text);
  const logs = connect().q.entities.define("log", {
    codec: json(),
    initial: () => [],
    methods: {
      note,
      later(log) {
        log.send(logs, log.key).note(undefined);
        log.setAlarm("note", { delayMs: 1 }, undefined);
      },
    },
    alarms: { note },
  });
  logs.start();
  await run(logs.get("k").note(undefined));
  await run(logs.get("k").later());
  await world.advance(1_000);
  assert.deepEqual(await run(logs.read("k")), ["default", "default", "default"]);
});

test("a codec that decodes asynchronously is refused", async () => {
  const { run, connect, refusal } = setUp();
  const codec = { encode: JSON.stringify, decode: async (bytes) => JSON.parse(new TextDecoder().decode(bytes)) };
  const wallets = defineWallets(connect().q, { codec });
  await refusal(
    wallets.get("ada").deposit(1),
    "INVALID_ARGUMENT",
    /"ada" of "wallet".*give entities a synchronous codec/,
  );
  assert.equal(await run(wallets.read("ada")), null);
});

test("a method cannot call Quorate, even if it ignores the error, and cannot be asynchronous", async () => {
  const { run, connect, refusal, keys } = setUp();
  const { q } = connect();
  const { type, call } = scripted(q);
  const schema = { "~standard": { version: 1, validate: async (value) => ({ value }) } };
  const mail = q.tasks.type("mail", { schema });
  const other = type.get("other");
  for (const misuse of [() => mail.submit(1), () => q.kv.put("x", "1"), () => other.run(0), () => type.read("k")]) {
    await refusal(
      call(() => void misuse().catch(() => undefined)),
      "FAILED_PRECONDITION",
      /"script": run\(\) may run again/,
    );
  }
  await refusal(
    call(() => Promise.resolve(1)),
    "INVALID_ARGUMENT",
    /must be synchronous/,
  );
  assert.throws(() => q.entities.define("a", { initial: () => 0, methods: { async run() {} } }), /synchronous/);
  assert.deepEqual([...(await keys(q, "x")), ...(await keys(q, "task/")), ...(await keys(q, "entity/"))], []);
  let kept;
  await run(call((entity) => void (kept = entity)));
  assert.throws(() => kept.state, /after the return/);
  assert.throws(() => kept.delete(), /after the return/);
});

test("with createdBy, other methods do not create an entity, and a change after delete() throws", async () => {
  const { run, connect, refusal } = setUp();
  const { q } = connect();
  const ada = defineWallets(q, { createdBy: ["set"] }).get("ada");
  await refusal(ada.deposit(1), "NOT_FOUND", /"ada" of "wallet": deposit\(\).*set\(\)/);
  await run(ada.set(5));
  await run(ada.close());
  await refusal(ada.balance(), "NOT_FOUND");
  assert.throws(() => defineWallets(q, { createdBy: ["open"] }), /createdBy/);

  const { type, call } = scripted(q, { alarms: { ring() {} } });
  await run(call((entity) => entity.state.count++));
  for (const change of [(e) => e.state.count++, (e) => (e.state = {}), (e) => e.setAlarm("ring", { delayMs: 1 })]) {
    await refusal(
      call((entity) => [entity.delete(), change(entity)]),
      "INVALID_ARGUMENT",
      /after delete\(\)/,
    );
  }
  assert.equal(await run(call((entity) => entity.delete() ?? entity.state.count)), 1);
  assert.equal(await run(type.read("k")), null);
});

test("limits count bytes, and refuse a call before any effect", async () => {
  const { run, connect, refusal, keys } = setUp();
  const { q } = connect();
  const mail = q.tasks.type("mail");
  const { call } = scripted(q, { alarms: { ring() {} } });
  const times = (count, act) => (entity) => void Array.from({ length: count }, (_, at) => act(entity, at));
  for (const [script, message] of [
    [(entity) => void (entity.state = "я".repeat(70_000)), /the state would have 140002 bytes, limit is 131072/],
    [() => "x".repeat(300_000), /the result would have/],
    [times(33, (entity) => entity.submit(mail, 1)), /32 times/],
    [times(6, (entity) => entity.submit(mail, "x".repeat(100_000))), /limit is 524288/],
    [times(3_000, (entity, id) => entity.setAlarm("ring", { id, delayMs: 1_000 })), /its 3000 alarms have/],
  ])
    await refusal(call(script), "INVALID_ARGUMENT", message);
  await refusal(
    call(() => 1, "x".repeat(140_000)),
    "INVALID_ARGUMENT",
    /the arguments would have/,
  );
  assert.deepEqual([...(await keys(q, "task/")), ...(await keys(q, "entity/"))], []);

  const wallet = defineWallets(q).get("hot");
  const waiting = Array.from({ length: 10_000 }, () => wallet.deposit(1));
  await refusal(wallet.deposit(1), "QUEUE_FULL", /"hot" of "wallet": deposit\(\): 10000 calls/);
  assert.equal((await run(Promise.all(waiting))).at(-1), 10_000);
});

test("the largest calls fit into the store's limits together", async () => {
  const { run, connect } = setUp();
  const { q } = connect();
  const jobs = q.tasks.type("job");
  const labels = Object.fromEntries(Array.from({ length: 8 }, (_, at) => [`l${at}`, "x"]));
  const type = q.entities.define("big", {
    initial: () => "",
    methods: {
      fill(entity, name, count, size) {
        entity.state = name.repeat(20_000);
        entity.setAlarm("ring", { delayMs: 1e8 }, "a".repeat(100_000));
        for (let at = 0; at < count; at++)
          entity.submit(jobs, "t".repeat(size), { id: name + at, key: name + at, labels, queueMs: 1e6, delayMs: at });
        return "r".repeat(size * 10);
      },
    },
    alarms: { ring() {} },
  });
  const calls = Array.from({ length: 40 }, (_, at) =>
    type.get("k", { callId: `${at}` }).fill(`n${at}.`, ...(at % 20 === 19 ? [32, 14_000] : [1, 1])),
  );
  await run(Promise.all(calls));
  assert.equal(await run(jobs.count()), 38 + 64);
});

test("a schema checks each changed state", async () => {
  const { run, connect, refusal } = setUp();
  const validate = (value) => (typeof value.cents === "number" ? { value } : { issues: [{ message: "no number" }] });
  const schema = { "~standard": { version: 1, validate } };
  for (const options of [{ schema }, { codec: json(schema) }]) {
    const ada = defineWallets(connect().q, options).get("ada");
    await run(ada.set(1));
    await refusal(ada.deposit("5"), "INVALID_ARGUMENT", /deposit\(\): the state does not match the schema: no number/);
    assert.equal(await run(ada.balance()), 1);
  }
});

test("the cache evicts the least recently used records", () => {
  const cache = new RecordCache();
  const entry = { value: "x".repeat(100_000), modRevision: 1, generation: 0, isShared: false };
  for (let at = 0; at < 1_000; at++) {
    cache.set(`k${at}`, entry);
    cache.set("hot", entry);
    assert.ok(cache.bytes <= MAX_CACHED_BYTES);
  }
  assert.deepEqual([cache.take("k0"), cache.take("k999"), cache.take("hot")], [undefined, entry, entry]);
});

test("busy keys keep sharing their writes", async () => {
  const { run, connect } = setUp();
  const { q, store, requests } = connect();
  // As in Node, this runs between two timers of one iteration.
  store.clock.afterEvent = (callback) => queueMicrotask(() => process.nextTick(callback));
  const wallets = defineWallets(q);
  const depositOften = async (_, at) => {
    for (let round = 0; round < 10; round++) await wallets.get(`k${at}`).deposit(1);
  };
  await run(Promise.all(Array.from({ length: 16 }, depositOften)));
  assert.equal(writesIn(requests).length, 10);
});
