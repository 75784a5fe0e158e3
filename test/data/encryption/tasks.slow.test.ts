/** Tests encrypted tasks, workflows and schedules in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { addClient } from "../../jobs/program.ts";

const keysOf = (ids: string) => Array.from(ids, (id) => ({ id, secret: Buffer.alloc(32, id) }));
const using = (ids: string, options = {}) => ({ codec: encrypted({ keys: keysOf(ids), ...options }), attempts: 1 });
const MISSING = { code: "ENCRYPTION_KEY_MISSING" };
const warnings: string[] = [];
process.on("warning", ({ code, message }) => warnings.push(`${code} ${message}`));

function fail(message: string): never {
  throw new Error(message);
}

/** @param body gets `sent`, the text of all transactions so far, and `stored`, which reads all task keys */
function scenario(name: string, body): void {
  test(name, async () => {
    const world = new MemoryWorld();
    const requests: string[] = [];
    const client = () => {
      const { q, store } = addClient(world);
      const txn = store.txn.bind(store);
      store.txn = (request, call) => {
        requests.push(JSON.stringify(request, (_, value) => (typeof value === "bigint" ? 0 : value)));
        return txn(request, call);
      };
      return q;
    };
    const { store, sleep } = addClient(world);
    const stored = async () => (await store.range(rangeRequest("task/", prefixRange("task/")))).kvs;
    await world.runUntil(body({ q: client(), client, sleep, stored, sent: () => requests.join() }));
  });
}

scenario("a workflow writes nothing readable, and reads everything back", async ({ q, client, sent }) => {
  class Declined extends Error {
    card = "SECRET card";
  }
  const early = q.tasks.type("flow");
  const child = q.tasks.define("child", (input) => (input ? `${input}!` : fail("SECRET child")), using("b"));
  const handler = async (input, task) => {
    if (input === "SECRET first") return await task.continueWith(new Set(["SECRET input"]));
    if (task.attempt === 1) {
      task.log("SECRET log \ud800");
      await task.progress("SECRET progress");
      await task.checkpoint("SECRET state");
      fail("SECRET error");
    }
    const decline = () => Promise.reject(new Declined("SECRET step"));
    const declined = await task.step("pay", decline, { attempts: 2 }).catch((error) => error);
    const failed = await task.call("bad", child, null).catch((error) => error);
    await task.publish("value", "SECRET published");
    const values = [await task.call("good", child, "SECRET call"), await task.receive("message")];
    await task.sleep("replay", 10_000);
    assert.ok(declined instanceof Declined);
    assert.match(failed.message, /failed: Error: SECRET child/);
    return [input, task.state, declined.card, failed.cause.message, ...values];
  };
  q.tasks.define("flow", handler, { ...using("a", { codec: structured() }), attempts: 2, errors: [Declined] }).start();
  child.start();
  const handle = await early.submit("SECRET first");
  await q.tasks.type("flow", { codec: structured() }).handle(handle.id).send("message", "SECRET message");
  const texts = ["state", "card", "child", "call!", "message"].map((name) => `SECRET ${name}`);
  assert.deepEqual(await handle.result(), [new Set(["SECRET input"]), ...texts]);
  assert.equal(await handle.published("value"), "SECRET published");
  assert.match((await handle.logs()).lines[0].message, /^SECRET log/);
  const { errors, steps } = await handle.status({ details: true });
  assert.deepEqual([errors[0].error.message, steps[0].error.message], ["SECRET error", "SECRET step"]);
  assert.ok(!sent().includes("SECRET"));
  const keyless = client().tasks.type("flow").handle(handle.id);
  await assert.rejects(keyless.result(), MISSING);
  assert.equal((await keyless.status({ details: true })).errors[0].error.message, '[encrypted with the key "a"]');
});

scenario("a schema applies, and its errors stay encrypted in dependent tasks", async ({ q, client, sent }) => {
  const validate = (value) => (value === 1 ? { value } : { issues: [{ message: `got ${value}` }] });
  const codec = structured({ "~standard": { version: 1, vendor: "test", validate } });
  const type = q.tasks.define("t", () => "result", using("a", { codec }));
  const plain = q.tasks.define("plain", () => 0);
  type.start();
  plain.start();
  assert.equal(await (await type.submit(1)).result(), "result");
  await assert.rejects(type.submit(2), /got 2/);
  const bad = await client().tasks.type("t", using("a")).submit("SECRET");
  await assert.rejects((await plain.submit(0, { after: [bad] })).result(), /dependency .* got SECRET/);
  assert.match((await type.page({ state: "failed" })).tasks[0].reason, /got SECRET/);
  assert.ok(!sent().includes("SECRET"));
});

scenario("retries, schedules, debouncing and batches encrypt once, also without keys", async ({ q, client, sent }) => {
  const type = q.tasks.type("t", using("a"));
  const large = "SECRET".repeat(300_000);
  const failing = type.work(() => fail("SECRET"));
  const handle = await type.submit(large);
  await assert.rejects(handle.result(), /SECRET/);
  await failing.drain();
  const keyless = client();
  assert.ok(await keyless.tasks.type("t").handle(handle.id).retry());
  type.workBatch((tasks) => tasks.map(({ input }) => [input ?? String(input)]));
  assert.ok((await handle.result())[0] === large);
  assert.deepEqual(await (await type.submit()).result(), ["undefined"]);
  for (const [task, input] of [["t", "SECRET"], [type, "SECRET"], ["t"], [type]]) {
    await q.schedules.put("s", { everyMs: 60_000, task, input });
    assert.equal((await q.schedules.list())[0].input, input ?? null);
    for (const { schedules } of [q, keyless]) {
      assert.deepEqual(await type.handle((await schedules.trigger("s")).id).result(), [input ?? "null"]);
    }
  }
  const options = { debounce: { key: "k", windowMs: 1_000 } };
  const first = await type.submit("SECRET 1", options);
  await type.submit("SECRET 2", options);
  assert.deepEqual(await first.result(), ["SECRET 2"]);
  assert.ok(!sent().includes("SECRET"));
});

scenario("a retry recognizes what a catch block appended, by an encrypted checksum", async ({ q, sent }) => {
  let isDown = true;
  const handler = async (_, task) => {
    try {
      await task.step("pay", () => isDown && fail("down"));
    } catch (error) {
      await task.append("s", "failed");
      throw error;
    }
    await task.append("s", "paid");
  };
  const type = q.tasks.define("t", handler, using("a"));
  type.start().on("failed", () => undefined);
  const task = await type.submit();
  await assert.rejects(task.result(), /down/);
  assert.match(sent(), /digest\\":\\"/);
  assert.doesNotMatch(sent(), /digest\\":\d/);
  isDown = false;
  await task.retry({ keepSteps: true });
  assert.deepEqual(await Array.fromAsync(task.stream("s"), ({ value }) => value), ["failed", "paid"]);
});

scenario("another client cannot store plain text until a worker allows it", async ({ q, client, sleep, stored }) => {
  const other = client();
  const plain = other.tasks.type("t");
  const old = [await plain.submit("old"), await plain.submit(null)];
  await other.schedules.put("old", { everyMs: 1_000, task: "t" });
  const { id } = await q.tasks.type("t", using("a")).submit(1);
  for (const write of [
    () => plain.submit("SECRET"),
    () => plain.submit("SECRET".repeat(300_000)),
    () => plain.submit("SECRET", { debounce: { key: "k", windowMs: 1 } }),
    () => plain.submitAll([{ input: "SECRET" }, { input: "SECRET" }]),
    () => plain.handle(id).send("m", "SECRET"),
    () => plain.handle("new").send("m", "SECRET", { start: {} }),
    () => other.schedules.put("s", { everyMs: 1_000, task: "t", input: "SECRET" }),
    () => other.transaction((tx) => tx.on(plain).submit("SECRET")),
  ]) {
    await assert.rejects(write(), /"t" is encrypted/);
  }
  assert.ok(!(await stored()).some(({ value }) => value.includes("SECRET")));
  const keyless = plain.work(() => "ran without a key");
  await Promise.race([other.schedules.run(), sleep(3_000)]);
  await keyless.drain();
  const strict = q.tasks.type("t").work(String);
  for (const { id: each } of old) await assert.rejects(q.tasks.type("t").handle(each).result(), /not encrypted/);
  await strict.drain();
  const lenient = client().tasks.type("t", using("a", { allowPlaintext: true }));
  lenient.work(String);
  await old[0].retry();
  assert.equal(await lenient.handle(old[0].id).result(), "old");
  assert.equal(await lenient.handle((await plain.submit("new")).id).result(), "new");
});

scenario("a new client's refused input never reaches the store", async ({ q, client, sent }) => {
  await q.tasks.type("t", using("a")).submit(1);
  const plain = client().tasks.type("t");
  await assert.rejects(plain.submit("SECRET"), MISSING);
  await assert.rejects(plain.submitAll([{ input: "SECRET" }, { input: "SECRET" }]), MISSING);
  assert.ok(!sent().includes("SECRET"));
});

scenario("dependants share a result in its encrypted form", async ({ q, sleep, stored, sent }) => {
  const result = new Map([["SECRET", new Date(1)]]);
  const source = q.tasks.define("source", () => result, using("a"));
  const report = q.tasks.define("report", async (_, task) => (await task.dependencies())[0].result, using("a"));
  source.start();
  report.start();
  const after = [await source.submit(null)];
  const reports = await report.submitAll([1, 2].map((input) => ({ input, after, delayMs: 10_000 })));
  await sleep(5_000);
  assert.ok(await after[0].remove());
  assert.equal((await stored()).filter(({ key }) => key.startsWith("task/report//results/")).length, 1);
  for (const each of reports) assert.deepEqual(await each.result(), result);
  assert.ok(!sent().includes("SECRET"));
});

/** Each stores one value with the key "b", and reads it again after the sleep. */
const NEEDS = {
  input: async (input) => input,
  checkpoint: async (_, task) => task.state ?? task.checkpoint("value"),
  step: (_, task) => task.step("s", () => "value"),
  error: (_, task) => task.step("s", () => fail("value"), { attempts: 1 }).catch(({ message }) => message),
  message: (_, task) => task.receive("m"),
  childResult: (_, task, child) => task.call("c", child, 1),
  childError: (_, task, child) => task.call("c", child, 0).catch(({ cause }) => cause.message),
  dependency: async (_, task) => (await task.dependencies())[0].result,
};

async function suspendWith(kind: string, { q, client, sleep }) {
  const paths: unknown[] = [];
  const start = (own, options) => {
    const handler = async (input, task) => {
      const value = await NEEDS[kind](input, task, own.tasks.type("child")).catch(() =>
        task.step("other", () => paths.push(1)),
      );
      await task.sleep("pause", 5_000);
      return value;
    };
    return own.tasks.define(kind, handler, options).start();
  };
  const child = q.tasks.define("child", (input) => (input ? "value" : fail("value")), using("b"));
  child.start();
  const after = [await child.submit(1)];
  const { id } = await client()
    .tasks.type(kind, using(kind === "input" ? "b" : "a"))
    .submit("value", { after });
  const worker = start(q, using("ba"));
  const handle = q.tasks.type(kind).handle(id);
  if (kind === "message") await handle.send("m", "value");
  await sleep(3_000);
  await worker.drain();
  // The task then reads its copy of the result.
  await after[0].remove();
  return { start, handle, paths };
}

for (const kind of Object.keys(NEEDS)) {
  scenario(`a worker without the key uses no attempt: ${kind}`, async (tools) => {
    const { start, handle, paths } = await suspendWith(kind, tools);
    for (const options of [using("a"), { attempts: 1 }]) {
      const worker = start(tools.client(), options);
      await tools.sleep(12_000);
      await worker.drain();
    }
    assert.equal((await handle.status()).state, "waiting");
    start(tools.q, using("ba"));
    assert.equal(await handle.result(), "value");
    const { attempts, errors } = await handle.status({ details: true });
    assert.deepEqual({ attempts, errors, paths }, { attempts: 1, errors: [], paths: [] });
    assert.ok(warnings.some((text) => new RegExp(`KEY_MISSING .*task "${kind}".*key "b"`).test(text)));
  });

  scenario(`altered data fails the task at once, and is kept: ${kind}`, async (tools) => {
    const { start, handle, paths } = await suspendWith(kind, tools);
    const prefix = `task/${kind}/`;
    for (const { key, value } of await tools.stored()) {
      const altered = value.replaceAll(/(enc:1:b:\w+:).{7}/g, "$1ALTERED");
      if (altered !== value && key.startsWith(prefix)) await tools.q.kv.put(key, altered);
    }
    start(tools.q, { ...using("ba"), attempts: 5 });
    await assert.rejects(handle.result(), ({ cause }) => cause.code === "DECRYPTION_FAILED");
    assert.deepEqual([(await handle.status()).attempts, paths], [1, []]);
    assert.ok((await tools.stored()).some(({ value }) => value.includes("ALTERED")));
  });
}

scenario("a parent without its child's keys waits instead of submitting plain text", async ({ q, client, sleep }) => {
  q.tasks.define("child", String, using("a")).start();
  await sleep(1_000);
  const define = ({ tasks }) =>
    tasks.define("parent", (_, task) => task.call("c", tasks.type("child"), 1).catch(() => "caught"), { attempts: 1 });
  const worker = define(client()).start();
  const handle = await define(q).submit();
  await sleep(12_000);
  await worker.drain();
  define(q).start();
  assert.equal(await handle.result(), "1");
});
