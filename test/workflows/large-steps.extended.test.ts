/** Results of steps and inputs of continuations that exceed one request. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { PlainValues } from "../../src/integrations/encryption/plain-values.ts";
import { checkWorkflow } from "../../src/testkit/index.ts";
import { addClient } from "../jobs/program.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory } from "../upgrades/releases.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { killAtWrite, storedUnder } from "./store-faults.ts";

const OLD = { id: "old", secret: "8f1c6b0e57d2a9437c5e90b1f6a83d24e07b4c91d8a5326f1b9e70c4a2d6f358" };
const NEW = { id: "new", secret: "3a7d92e4c0b85f16d94e27a1b6c3f0857e2d1a98c4f60b35a8e1d7c29f4b6053" };

/** Each of its chunks differs. */
const textOf = (tag: string, length = 1_400_000) => "".padEnd(length, `${tag}0123456789`);
const [A, B] = [textOf("a"), textOf("b", 2_200_000)];
const tagOf = (value) => (value === A ? "A" : value === B ? "B" : String(value).slice(0, 20));
const chunksOf = (world, name) =>
  storedUnder(world, `task/${name}//`)
    .map(({ key }) => key)
    .filter((key) => /\/\/b\/|\/z\/own\/|\/s\/~/.test(key));

test("both take nearly 14 MiB beside the largest effects, under a key's limit", async () => {
  const { define, run, world, name, q } = setUpHandler();
  const [largest, effect] = [textOf("l", (14 << 20) - 200), "e".repeat(20_000)];
  const inputs = [null, largest, A, textOf("s", 100_000), B, "end"];
  const handler = async (input, task) => {
    const round = inputs.indexOf(input);
    assert.ok(round >= 0);
    if (round === 0) {
      const result = await task.step("large", (step) => {
        for (let at = 0; at < 47; at++) step.effect(`effect/${at}`, effect);
        return largest;
      });
      await task.sleep("pause", 5_000);
      task.effect("effect/last", "e".repeat(359_000));
      assert.ok(result === largest);
    }
    return input === "end" ? round : await task.continueWith(inputs[round + 1]);
  };
  const type = define(handler, { attempts: 1, perKey: { concurrency: 1 } });
  type.start();
  assert.equal(await run((await run(type.submit(null, { key: "k" }))).result()), 5);
  assert.deepEqual([await run(q.kv.count({ prefix: "effect/" })), chunksOf(world, name)], [48, []]);
});

test("a task holds 128 MiB of them, also from concurrent steps", async () => {
  const { resultOf, warnings } = setUpHandler();
  const large = textOf("l", 14_000_000);
  const handler = (_, { step }) => Promise.all(Array.from({ length: 11 }, () => step("a", () => large)));
  await assert.rejects(resultOf(handler), /cannot be stored: .* limit is 134217728/);
  assert.match(warnings().join(), /QUORATE_LARGE_RESULTS/);
});

test("a retry keeps a result, and one from its step replaces the chunks", async () => {
  const { start, run, world, name, assertClean } = setUpHandler();
  const results = [B, A];
  const handler = async (_, { step, receive }) => {
    const result = await step("large", () => results.shift());
    await step("check", () => assert.ok(result === A, `got ${tagOf(result)}`));
    await receive("go");
  };
  const { task } = await start(handler, { attempts: 1 });
  for (const options of [{}, { from: "large" }]) {
    await assert.rejects(run(task.result()), /got B/);
    assert.equal(tagOf((await run(task.step("large"))).result), "B");
    await run(task.retry(options));
  }
  await world.advance(2_000);
  const { result, child } = await run(task.step("large"));
  assert.deepEqual([tagOf(result), child, chunksOf(world, name).length], ["A", undefined, 6]);
  await run(task.cancel({ allDescendants: true }));
  assert.equal((await run(task.status({ details: true }))).steps[0].omittedResultBytes, A.length + 2);
  await assert.rejects(run(task.step("large")), { code: "RESULT_NOT_STORED" });
  await assertClean(name);
});

test("a rewind keeps the input and earlier results, and deletes the chunks of later ones", async () => {
  const { start, run, world, name } = setUpHandler();
  let later = textOf("l", 14_000_000);
  const { task } = await start(async (input, { step, receive, continueWith }) => {
    if (input === null) return await continueWith(B);
    const values = [input, await step("kept", () => A)];
    for (const each of ["a", "b", "c"]) values.push(await step(each, () => later));
    await receive("go");
    return values.map(tagOf).join();
  });
  await world.advance(3_000);
  later = "new";
  await run(task.rewind({ from: await run(task.step("a")), messages: "keep" }));
  await world.advance(3_000);
  assert.equal(chunksOf(world, name).length, 16);
  await run(task.send("go"));
  assert.equal(await run(task.result()), "B,A,new,new,new");
});

for (const successor of ["a current worker", "a released worker", "a cancellation"]) {
  const isOld = successor.includes("released");
  test(`after a crash at any write, ${successor} finds whole values and leaves no chunk`, {
    skip: isOld && missingHistory(LATEST),
  }, async () => {
    const api = isOld ? await importEntryPoint(checkOut(LATEST, ["src", "package.json"]), "./core") : { Quorate };
    const outcomes = new Set();
    for (let at = 0, isKilled = true; isKilled; at++) {
      const { q, world, run, name, assertClean } = setUpHandler();
      const handler = (isFirst) => async (input, task) => {
        if (input !== B) return await task.continueWith(input === A ? B : A);
        const result = await task.step("large", () => (isFirst ? A : "again"));
        await task.receive("go");
        return `${tagOf(input)} ${tagOf(result)}`;
      };
      const task = await run(q.tasks.type(name).submit("start"));
      const first = addClient(world);
      isKilled = false;
      void killAtWrite(first, at).then(() => (isKilled = true));
      first.q.tasks.define(name, handler(true)).start();
      await world.advance(3_000);
      first.process.kill();
      await world.advance(10_000);
      if (successor === "a cancellation") {
        outcomes.add(tagOf((await run(task.status({ details: true }))).input));
        await run(task.cancel());
      } else {
        new api.Quorate(world.client().store).tasks.define(name, handler(false)).start();
        await world.advance(3_000);
        const { result } = await run(task.step("large"));
        assert.equal(chunksOf(world, name).length, result === A ? 16 : 10, `write ${at}`);
        await run(task.send("go"));
        outcomes.add(await run(task.result()));
      }
      await assertClean(name);
      assert.deepEqual(chunksOf(world, name), [], `write ${at}`);
    }
    assert.deepEqual([...outcomes], successor === "a cancellation" ? ["start", "A", "B"] : ["B again", "B A"]);
  });
}

test("they are counted as plain or encrypted, and a continuation moves them to the new key", async () => {
  const { world, run, name } = setUpHandler();
  const handler = async (input, task) => {
    const result = await task.step("large", () => input ?? A);
    if (input !== null) await task.receive("go");
    return await task.continueWith(result);
  };
  const prefix = `task/${name}//`;
  for (const keys of [[], [OLD], [NEW, OLD]]) {
    const { q } = addClient(world);
    const type = q.tasks.define(
      name,
      handler,
      keys.length > 0 ? { codec: encrypted({ keys, allowPlaintext: true }) } : {},
    );
    type.start();
    await (keys.length === 0 ? run(type.submit(null, { id: "t" })) : run(type.handle("t").send("go")));
    await world.advance(3_000);
    assert.equal(tagOf((await run(type.handle("t").step("large"))).result), "A");
    const counts = { plain: 0, encrypted: 0, copied: 0, unreadable: 0 };
    const values = new PlainValues(`task/${name}`, () => counts);
    for (const { key, value } of storedUnder(world, prefix)) values.add(key.slice(prefix.length), value);
    values.end();
    assert.deepEqual([counts.plain, counts.unreadable], [keys.length === 0 ? 2 : 0, 0]);
    await run(q.close());
  }
  const handleWith = (key) =>
    addClient(world)
      .q.tasks.type(name, { codec: encrypted({ keys: [key] }) })
      .handle("t");
  assert.equal(tagOf((await run(handleWith(NEW).status({ details: true }))).input), "A");
  assert.equal(tagOf((await run(handleWith(NEW).step("large"))).result), "A");
  await assert.rejects(run(handleWith(OLD).step("large")), { code: "ENCRYPTION_KEY_MISSING" });
});

test("checkWorkflow passes such a workflow", async () => {
  const handler = async (input, task) => input === A || (await task.continueWith(await task.step("large", () => A)));
  const { outcome } = await checkWorkflow((q) => q.tasks.define("job", handler), { input: null });
  assert.equal(outcome.result, true);
});
