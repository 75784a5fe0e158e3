/** Labels, their index, and the calls of `q.tasks` on all types. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { snooze } from "../../../src/core.ts";
import { storedUnder } from "../../workflows/store-faults.ts";
import { ALL, HOUR, ignore, labelled, UNFINISHED } from "./labels-support.ts";

const ann = { customer: "ann" };
const bob = { customer: "bob" };
const INVALID = { code: "INVALID_ARGUMENT" };
const many = (count) => Object.fromEntries(Array.from({ length: count }, (_, at) => [`l${at}`, "x"]));

test("a task is found in every stage, and erasing a customer leaves no key that names them", async () => {
  const { world, run, q, start, found, entries } = labelled();
  const behaviours = {
    done: () => 1,
    large: () => "x".repeat(5_000),
    failed: () => assert.fail("no"),
    snoozed: () => snooze(HOUR),
    asleep: (task) => task.sleep("s", HOUR),
    running: ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason))),
  };
  const type = start("t", (name, task) => behaviours[name](task), { attempts: 1 });
  for (const id of Object.keys(behaviours).slice(0, -1)) await run(type.submit(id, { id, labels: ann }));
  await run(type.submit("done", { id: "other", labels: bob }));
  await world.advance(1_000);
  await run(type.submit("running", { id: "running", labels: ann }));
  const idle = q.tasks.type("idle");
  await run(idle.submit(0, { id: "keyed", key: "k", labels: ann }));
  await run(idle.submit(0, { id: "blocked", after: [idle.handle("keyed")], labels: ann }));
  await run((await run(idle.submit(0, { id: "cancelled", labels: ann }))).cancel());
  await run(idle.submit(0, { id: "plain" }));
  await world.advance(1_000);
  const all = await run(Array.fromAsync(q.tasks.list({ labels: ann })));
  assert.deepEqual(
    all.map(({ id, stage }) => `${id} ${stage}`),
    ["blocked blockedByDependencies", "cancelled cancelled", "keyed blockedByKey", "asleep suspended"].concat(
      "done done",
      "failed failed",
      "large done",
      "running running",
      "snoozed delayed",
    ),
  );
  for (const { type: name, id, state, labels } of all) {
    assert.deepEqual([labels, (await run(q.tasks.type(name).handle(id).status())).labels], [ann, ann]);
    assert.ok((await found(ann, { state })).includes(`${name} ${id}`));
  }
  assert.equal("labels" in (await run(idle.handle("plain").status())), false);
  assert.equal(await run(q.tasks.count({ labels: ann, state: "done" })), 2);
  assert.equal(await run(q.tasks.cancelAll({ labels: ann, state: UNFINISHED })), 5);
  await world.advance(10_000);
  assert.equal(await run(q.tasks.purge({ labels: ann, state: ALL })), 9);
  assert.deepEqual(entries(), ["customer/bob/other"]);
  assert.deepEqual(
    storedUnder(world, "task/").filter(({ key, value }) => /\bann\b/.test(key + value)),
    [],
  );
  assert.equal(await run(q.tasks.count()), 2);
});

test("children, continuations, retries and rewinds keep the labels, and a child can add and replace some", async () => {
  const { run, start, found } = labelled();
  const seen = [];
  let isBroken = true;
  const child = start("child", (_, task) => task.info().labels);
  const parent = start(
    "parent",
    async (round, task) => {
      seen.push(task.info().labels);
      task.info().labels.customer = "changed";
      if (round === 0) return task.continueWith(1);
      await task.step("first", () => 1);
      assert.ok(!isBroken);
      return [await task.call("a", child, 0), await task.call("b", child, 0, { labels: { ...bob, kind: "b" } })];
    },
    { attempts: 1 },
  );
  const labels = { tenant: "t", ...ann };
  const handle = await run(parent.submit(0, { id: "p", labels }));
  await run(handle.result().catch(ignore));
  await run(handle.rewind({ from: "first", messages: "keep" }));
  await run(handle.result().catch(ignore));
  isBroken = false;
  assert.equal(await run(parent.retryFailed({ labels: bob })), 0);
  assert.equal(await run(parent.retryFailed({ labels: ann })), 1);
  assert.deepEqual(await run(handle.result()), [labels, { tenant: "t", ...bob, kind: "b" }]);
  for (const each of seen) assert.deepEqual(each, labels);
  assert.deepEqual([(await found({ tenant: "t" })).length, (await found(labels)).length], [3, 2]);
});

test("every way to submit stores the labels", async () => {
  const { world, run, q, found } = labelled();
  const type = q.tasks.type("t");
  await run(type.submitAll(["a", "b"].map((id) => ({ input: 0, id, labels: ann }))));
  await run(type.submit(0, { id: "c", unique: { key: "u", until: "finished" }, labels: ann }));
  await run(type.handle("d").send("m", 1, { start: { input: 0, labels: ann } }));
  await run(q.transaction((tx) => tx.on(type).submit(0, { id: "e", labels: ann })));
  await run(q.schedules.put("s", { task: "t", everyMs: 60_000, labels: ann }));
  await run(q.schedules.put("s", (await run(q.schedules.list()))[0]));
  await run(q.schedules.trigger("s"));
  void q.schedules.run();
  await world.advance(61_000);
  assert.deepEqual(
    (await found(ann)).map((name) => name.replace(/@.*/, "")),
    ["t a", "t b", "t c", "t d", "t e", "t s", "t s"],
  );
});

test("an entry goes with its task: by retention, keepLatest, removal and replacement, but not by a duplicate", async () => {
  const { world, run, q, start, found, entries } = labelled();
  const type = start("t", (isGood) => assert.ok(isGood), { attempts: 1, keepMs: 10_000 });
  const finished = async (handle) => {
    await run((await run(handle)).result().catch(ignore));
  };
  await finished(type.submit(true, { id: "a", labels: ann }));
  await run(type.submit(true, { id: "a", labels: bob }));
  assert.deepEqual(entries(), ["customer/ann/a"]);
  await run(type.handle("a").remove());
  await finished(type.submit(true, { id: "a", labels: bob }));
  await finished(type.submit(false, { id: "b", labels: bob }));
  await finished(start("trimmed", ignore, { keepLatest: { done: 0 } }).submit(0, { id: "c", labels: bob }));
  assert.deepEqual(entries(), ["customer/bob/a", "customer/bob/b", "customer/bob/c"]);
  await run(type.pause());
  await run(type.handle("b").retry());
  await world.advance(200_000);
  assert.deepEqual(entries(), ["customer/bob/b"]);
  const debounced = (labels) => run(q.tasks.type("d").submit(0, { debounce: { key: "k", windowMs: HOUR }, labels }));
  const { id } = await debounced({ tenant: "t", ...bob });
  await debounced({ tenant: "t", ...ann });
  assert.deepEqual(entries(), [`customer/ann/${id}`, `tenant/t/${id}`, "customer/bob/b"]);
  await debounced({});
  assert.deepEqual([entries(), await found(ann)], [["customer/bob/b"], []]);
});

test("a search reads about as many keys as it finds, in whatever order the labels are given", async () => {
  const { run, q, store } = labelled();
  const type = q.tasks.type("t");
  const labelsAt = (at) => ({ tenant: "t", customer: at % 60 === 0 ? "ann" : `ann/${at}` });
  await run(type.submitAll(Array.from({ length: 600 }, (_, at) => ({ input: at, labels: labelsAt(at) }))));
  let keys = 0;
  for (const method of ["range", "txn"]) {
    const send = store[method].bind(store);
    store[method] = async (...call) => {
      const reply = await send(...call);
      for (const { result } of reply.responses ?? [{ result: reply }]) keys += result.kvs?.length ?? 0;
      return reply;
    };
  }
  const labels = { tenant: "t", ...ann };
  const calls = [
    () => q.tasks.count({ labels }),
    async () => (await type.page({ labels })).tasks.length,
    async () => (await type.page({ labels, order: "newest", state: "waiting" })).tasks.length,
    () => q.tasks.cancelAll({ labels }),
    () => q.tasks.purge({ labels, state: ALL }),
  ];
  for (const call of calls) {
    keys = 0;
    assert.equal(await run(call()), 10);
    assert.ok(keys <= 120, `${String(call)} has read ${keys} keys`);
  }
});

test("a search for unfinished tasks reads no record of a finished one, and finds one that was retried", async () => {
  const { run, world, q, store, start } = labelled();
  const type = start("t", (fails, task) => (fails ? assert.fail("no") : task.receive("never")), { attempts: 1 });
  await run(type.submit(false, { id: "finished", labels: ann }));
  await run(type.handle("finished").cancel());
  await run(type.submit(false, { id: "open", labels: ann }));
  const idle = q.tasks.type("idle");
  const failed = await run(type.submit(true, { labels: bob }));
  await run(idle.submit(0, { id: "retried", after: [failed], labels: ann }));
  const worker = idle.work(ignore).on("failed", ignore);
  await world.advance(1_000);
  await run(worker.drain());
  await run(failed.remove());
  assert.equal(await run(idle.retryFailed()), 1);
  let reads = "";
  const txn = store.txn.bind(store);
  store.txn = (request, options) => {
    reads += request.success.map((op) => op.request.key).join();
    return txn(request, options);
  };
  const filter = { labels: ann, state: UNFINISHED };
  assert.equal(await run(q.tasks.count(filter)), 2);
  for (const order of [{}, { order: "newest" }])
    assert.equal((await run(type.page({ ...filter, state: "waiting", ...order }))).tasks.length, 1);
  assert.equal(await run(q.tasks.cancelAll(filter)), 2);
  assert.match(reads, /\/t\/open/);
  assert.doesNotMatch(reads, /\/t\/finished/);
});

test("pages by label have each task once, in both orders and with other conditions", async () => {
  const { world, run, start } = labelled();
  const type = start("t", (at) => assert.ok(at % 2), { attempts: 1 });
  for (let at = 10; at < 34; at++)
    await run(type.submit(at, { id: `${at}`, labels: { tenant: "t", ...(at % 3 ? ann : bob) } }));
  await world.advance(1_000);
  for (const [filter, ids] of [
    [{}, "12 15 18 21 24 27 30 33"],
    [{ state: "done" }, "15 21 27 33"],
    [{ state: "failed" }, "12 18 24 30"],
    [{ prefix: "2" }, "21 24 27"],
  ]) {
    for (const order of [undefined, "newest"]) {
      const listed = [];
      for (let cursor; cursor !== null;) {
        const page = await run(type.page({ ...filter, labels: { tenant: "t", ...bob }, limit: 2, order, cursor }));
        listed.push(...page.tasks.map(({ id }) => id));
        ({ cursor } = page);
      }
      assert.equal((order ? listed.reverse() : listed).join(" "), ids);
    }
  }
});

test("invalid labels are refused before anything is written, and the largest ones fit beside 48 effects", async () => {
  const { world, run, q, start, entries } = labelled();
  const type = q.tasks.type("t");
  const tooLong = ["é".repeat(65), "\ud800", "", 5, null, undefined].map((customer) => ({ customer }));
  const badNames = ["", "a/b", "1", "a".repeat(33), "__proto__"].map((name) => ({ [name]: "x" }));
  for (const labels of [...tooLong, ...badNames, many(9), ["a"], "a", new Map([["a", "b"]])]) {
    await assert.rejects(run(type.submitAll([{ input: 0 }, { input: 0, labels }])), INVALID);
    await assert.rejects(run(q.schedules.put("s", { task: "t", everyMs: 60_000, labels })), INVALID);
  }
  assert.deepEqual(storedUnder(world, "task/"), []);
  const child = start("child", async (_, task) => {
    await task.step("s", () => 1);
    await task.checkpoint(1);
    for (let at = 0; at < 48; at++) task.effect(`${task.id}/${at}`, "");
    return "x".repeat(5_000);
  });
  const parent = start("parent", (labels, task) => task.call("c", child, 0, { labels, key: "k" }), { attempts: 1 });
  const labels = { ...many(7), ["a".repeat(32)]: "é".repeat(64) };
  const handles = await run(parent.submitAll(Array.from({ length: 12 }, () => ({ input: {}, labels }))));
  await run(Promise.all(handles.map((handle) => handle.result())));
  assert.equal(entries().length, 192);
  await assert.rejects(run((await run(parent.submit(ann, { labels }))).result()), /with the parent's, has 9 entries/);
});

test("a bulk change refuses labels that would select more than was meant, even if no type exists", async () => {
  const { run, q } = labelled();
  const type = q.tasks.type("t");
  const changes = [
    (filter) => q.tasks.cancelAll(filter),
    (filter) => q.tasks.purge({ ...filter, state: ALL }),
    (filter) => type.cancelAll(filter),
    (filter) => type.purge({ ...filter, state: ALL }),
    (filter) => type.retryFailed(filter),
    (filter) => type.removeFailed(filter),
  ];
  for (const labels of [undefined, null, {}, { customer: undefined }, { tenant: "t", customer: "" }, "", false]) {
    for (const change of changes) await assert.rejects(run(change({ labels })), INVALID);
  }
  await assert.rejects(run(q.tasks.cancelAll({ limit: 1 })), /without a filter/);
  await assert.rejects(run(q.tasks.cancelAll()), /without a filter/);
  await assert.rejects(run(q.tasks.list({ labels: { customer: undefined } }).next()), INVALID);
});

test("a listing refuses unset labels, and ignores the other unset fields", async () => {
  const { run, q } = labelled();
  const type = q.tasks.type("t");
  const listings = [
    (filter) => Array.fromAsync(q.tasks.list(filter)),
    (filter) => Array.fromAsync(type.list(filter)),
    (filter) => type.page(filter).then(({ tasks }) => tasks),
  ];
  await assert.rejects(run(listings[0]({ labels: undefined })), INVALID);
  await run(type.submit(0, { labels: ann }));
  const counts = [(filter) => q.tasks.count(filter), (filter) => type.count(filter)];
  for (const filter of [{ labels: undefined }, { labels: null }, Object.create({ labels: undefined })]) {
    for (const call of [...listings, ...counts]) await assert.rejects(run(call(filter)), /labels is (undefined|null)/);
  }
  for (const filter of [undefined, {}, { labels: ann }, { state: undefined, prefix: "" }]) {
    for (const list of listings) assert.equal((await run(list(filter))).length, 1);
  }
});

test("a call on all types applies a filter whose fields are getters or inherited", async () => {
  const { run, q, found } = labelled();
  class Customer {
    get labels() {
      return ann;
    }
  }
  for (const labels of [ann, bob]) await run(q.tasks.type("t").submit(0, { id: labels.customer, labels }));
  assert.equal(await run(q.tasks.count(new Customer())), 1);
  assert.equal(await run(q.tasks.cancelAll(new Customer())), 1);
  assert.equal(await run(q.tasks.purge(Object.assign(Object.create({ labels: ann }), { state: ALL }))), 1);
  assert.deepEqual(await found(bob, { state: "waiting" }), ["t bob"]);
});

test("the limit and the progress of a call cover all types", async () => {
  const { run, q, found } = labelled();
  for (const name of ["a", "b", "c"])
    await run(q.tasks.type(name).submitAll(["1", "2"].map((id) => ({ input: 0, id, labels: ann }))));
  assert.deepEqual(await found(ann, { limit: 3 }), ["a 1", "a 2", "b 1"]);
  const progress = [];
  const onProgress = ({ matched }) => progress.push(matched);
  assert.equal(await run(q.tasks.purge({ labels: ann, state: "waiting", limit: 5, onProgress, timeoutMs: 1_000 })), 5);
  assert.deepEqual([[...new Set(progress)], await found(ann)], [[0, 2, 4, 5], ["c 2"]]);
});

test("a key is paused and resumed in all types, with and without perKey", async () => {
  const { world, run, q, store, start } = labelled();
  const types = [start("a", ignore), start("b", ignore, { perKey: { concurrency: 1 } })];
  await world.advance(1_000);
  await assert.rejects(run(q.tasks.pauseKey("k", { until: 60_000 })), INVALID);
  assert.deepEqual(await run(q.tasks.pauseKey("k")), ["a", "b"]);
  for (const type of types) for (const key of ["k", "other"]) await run(type.submit(0, { key }));
  const done = async (ms) => (await world.advance(ms), await run(q.tasks.count({ state: "done" })));
  assert.equal(await done(60_000), 2);
  await run(q.tasks.resumeKey("k"));
  assert.equal(await done(1_000), 4);
  await run(q.tasks.pauseKey("k", { until: new Date(store.clock.wallClock() + 10_000) }));
  for (const type of types) await run(type.submit(0, { key: "k" }));
  assert.deepEqual([await done(9_000), await done(3_000)], [4, 6]);
});

test("the copies that remain after an erasure are those that the manual lists, and go when it says", async () => {
  const { world, run, q, start } = labelled();
  const holders = () => [
    ...new Set(
      storedUnder(world, "task/").flatMap(({ key, value }) =>
        (key + value).includes("secret") ? key.split("/", 4).join("/") : [],
      ),
    ),
  ];
  const source = start("source", (count) => "secret".repeat(count));
  const parent = start("parent", async (_, task) => {
    await task.call("c", source, 1, { labels: ann });
  });
  const dependant = start("dependant", (_, task) => task.receive("m"));
  await run((await run(parent.submit(0))).result());
  const after = await run(source.submitAll([1, 500].map((input) => ({ input, labels: ann }))));
  const waiting = await run(dependant.submit(0, { after }));
  await run(source.submit(0, { labels: ann, key: "secret", debounce: { key: "secret", windowMs: 100 } }));
  await world.advance(1_000);
  assert.equal(await run(q.tasks.purge({ labels: ann, state: ALL })), 4);
  assert.deepEqual(holders(), [
    "task/dependant//outcomes",
    "task/dependant//results",
    "task/parent//archive",
    "task/source//debounce",
  ]);
  await run(waiting.cancel());
  await run(parent.purge({ state: "done" }));
  await world.advance(HOUR / 3);
  assert.deepEqual(holders(), []);
});
