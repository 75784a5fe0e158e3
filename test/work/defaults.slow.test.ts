/** What the option `defaults` turns on, and deploys that turn it on and off. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { decodeSettings } from "../../src/client/work/tasks/store/type-settings.ts";
import { type DefaultsVersion, Quorate, refused, saga, tcc, unavailable } from "../../src/core.ts";

const DEPLOYS = [
  ["0.5", "0.6"],
  ["0.6", "0.5"],
] as const;

function setUp() {
  const world = new MemoryWorld();
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (...parts) => warnings.push(JSON.stringify(parts)) };
  return {
    world,
    run: <T>(promise: Promise<T>): Promise<T> => world.runUntil(promise),
    connect: (defaults?: DefaultsVersion) => new Quorate(world.client().store, { defaults, logger }),
    differences: () => warnings.filter((text) => text.includes("QUORATE_SETTINGS_DIFFER")),
  };
}

test("workers store resolved settings: an option wins over the type's defaults, and those over the client's", async () => {
  for (const [client, options, expected] of [
    [undefined, {}, ["warn", false]],
    ["0.6", {}, ["hold", true]],
    ["0.5", { defaults: "0.6" }, ["hold", true]],
    ["0.6", { defaults: "0.5" }, ["warn", false]],
    ["0.6", { refundTypeRate: false, onChangedPath: undefined }, ["hold", false]],
  ] as const) {
    const { world, run, connect } = setUp();
    const q = connect(client);
    q.tasks.define("t", () => 1, options).start();
    await world.advance(3_000);
    const { value } = await run(q.kv.get("task/t//o/settings"));
    const { onChangedPath, refundTypeRate } = decodeSettings(value);
    assert.deepEqual([onChangedPath, refundTypeRate], expected);
    // Workers of 0.5 store this text, and compare it.
    if (onChangedPath === "warn") assert.equal(value, '{"version":1}');
  }
});

for (const [from, to] of DEPLOYS) {
  test(`a producer with ${from} and a deploy to ${to} are silent, unless an explicit option differs`, async () => {
    const { world, run, connect, differences } = setUp();
    const start = (defaults) =>
      connect(defaults)
        .tasks.define("t", () => 1, { maxLength: 9 })
        .start();
    const old = start(from);
    start(to);
    await world.advance(20_000);
    await run(old.drain());
    await run(connect(from).tasks.type("t").submit(1));
    await run(connect().tasks.type("t", { defaults: from }).submit(1));
    await world.advance(130_000);
    assert.deepEqual(differences(), []);
    await run(connect(from).tasks.type("t", { attempts: 2, maxLength: 9 }).submit(1));
    assert.match(differences().join("\n"), /^.*attempts is 2.*$/);
  });

  test(`a task that began with ${from} keeps its replay options on a worker with ${to}`, async () => {
    const { world, run, connect } = setUp();
    const seesOriginal = async (_, task) => {
      await task.receive("go");
      const thrown = new Error("no");
      return await task.step("fail", () => Promise.reject(thrown), { attempts: 1 }).catch((error) => error === thrown);
    };
    const [first, second] = [from, to].map((each) => connect(each).tasks.define("t", seesOriginal));
    const worker = first.start();
    const begun = await run(second.submit(null));
    await world.advance(3_000);
    await run(worker.drain());
    const queued = await run(first.submit(null));
    second.start();
    for (const handle of [begun, queued]) await run(handle.send("go", true));
    assert.deepEqual([await run(begun.result()), await run(queued.result())], [from === "0.5", to === "0.5"]);
  });

  for (const kind of ["sagas", "tcc"]) {
    test(`${kind}: a run that began with ${from} keeps its keys in a process with ${to}`, async () => {
      const { world, run, connect } = setUp();
      const keys: string[] = [];
      const record = (_, { key }) => void keys.push(key);
      const hang = (input, context) => new Promise(() => record(input, context));
      const refuse = () => Promise.reject(refused("no"));
      const plan = (pay) =>
        kind === "sagas"
          ? saga().step("pay", { run: pay, compensate: record }).step("ship", { run: refuse })
          : tcc()
              .service("pay", { try: pay, confirm() {}, cancel: record })
              .service("ship", { try: refuse, confirm() {}, cancel() {} });
      const first = connect(from);
      await run(first[kind].define("t", plan(hang)).start(null, { id: "a" }));
      await world.advance(100);
      await run(first.store.close());
      const type = connect(to)[kind].define("t", plan(record));
      await run(
        type
          .handle("a")
          .result()
          .catch(() => undefined),
      );
      assert.equal((await run(type.handle("a").status())).state, "compensated");
      assert.deepEqual([...new Set(keys)], [keys[0], keys[0].replace(/run$/, "compensate").replace(/try$/, "cancel")]);
      await run(type.start(null, { id: "b" }));
      await world.advance(100);
      assert.deepEqual([keys[0].includes("@"), keys.at(-1).includes("@")], [from === "0.6", to === "0.6"]);
    });
  }
}

test("cancel() reaches all descendants, unless the task has succeeded or the call says otherwise", async () => {
  for (const [defaults, end, options, isCancelled] of [
    ["0.6", "continue", {}, true],
    ["0.6", "fail", {}, true],
    ["0.6", "succeed", {}, false],
    ["0.6", "succeed", { allDescendants: true }, true],
    ["0.6", "continue", { allDescendants: false }, false],
    ["0.5", "continue", {}, false],
  ] as const) {
    const { world, run, connect } = setUp();
    const q = connect(defaults);
    const child = q.tasks.type("child");
    const handler = async (isFirst, task) => {
      if (!isFirst) return await task.receive("never");
      await task.spawn("child", child, null);
      if (end === "fail") throw new Error("no");
      return end === "continue" ? await task.continueWith(false) : null;
    };
    const parent = q.tasks.define("parent", handler, { attempts: 1 });
    parent.start();
    const handle = await run(parent.submit(true));
    await world.advance(2_000);
    await run(handle.cancel(options));
    await world.advance(2_000);
    const states = await run(Array.fromAsync(child.list(), ({ state }) => state));
    assert.deepEqual(states, [isCancelled ? "cancelled" : "waiting"], `${defaults} ${end}`);
  }
});

for (const form of ["handler", "step", "batch"]) {
  test(`unavailable() in a ${form} gives back the type's rate, and no more`, async () => {
    for (const [defaults, expected] of [
      ["0.5", 0],
      ["0.6", 3],
    ] as const) {
      const { world, run, connect } = setUp();
      let [isDown, calls] = [true, 0];
      const call = () => (isDown ? unavailable("down") : ++calls);
      const type = connect(defaults).tasks.type("t", { perType: { rate: { limit: 3, windowMs: 3_600_000 } } });
      if (form === "batch") type.workBatch((tasks) => tasks.map(call), { size: 2 });
      else type.work((_, task) => (form === "step" ? task.step("call", call) : call()), { concurrency: 2 });
      await run(type.submitAll(Array.from({ length: 6 }, (_, input) => ({ input }))));
      await world.advance(15_000);
      isDown = false;
      await world.advance(40_000);
      assert.equal(calls, expected);
    }
  });
}

test("a refusal gives nothing back to a later window of the type's rate", async () => {
  const { world, run, connect } = setUp();
  const slow = Promise.withResolvers<void>();
  let starts = 0;
  const handler = () => (++starts === 1 ? slow.promise.then(() => unavailable("down")) : null);
  const type = connect("0.6").tasks.define("t", handler, { perType: { rate: { limit: 1, windowMs: 20_000 } } });
  type.start({ concurrency: 2 });
  await run(type.submitAll([{ input: 1 }, { input: 2 }]));
  await world.advance(25_000);
  slow.resolve();
  await world.advance(10_000);
  assert.equal(starts, 2);
});

test("a service's caller has a retry budget", async () => {
  const counts = [];
  for (const defaults of ["0.5", "0.6"] as const) {
    const { run, connect } = setUp();
    const { services } = connect(defaults);
    for (const port of [1, 2, 3]) await run(services.register({ service: "s", address: "127.0.0.1", port }));
    const caller = services.caller("s");
    let attempts = 0;
    const call = () => caller.call(() => Promise.reject(new Error(`${++attempts}`)), { idempotent: true });
    await run(Promise.allSettled(Array.from({ length: 20 }, call)));
    counts.push(attempts);
  }
  assert.deepEqual(counts, [60, 20 + 10 + 4]);
});
