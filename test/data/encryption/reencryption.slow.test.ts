/** Tests that endless workflows and schedules do not keep old keys or plain text. */
import assert from "node:assert/strict";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { encryptionReport, keyUsage } from "../../../src/integrations/encryption/index.ts";
import { countKeysRead } from "../../jobs/program.ts";
import { scenario, TYPO, using } from "./key-scenario.ts";
import { NEW, OLD } from "./sample-keys.ts";

const ENTRIES = Array.from({ length: 260 }, (_, at) => `SECRET é ${at}`);

async function endless(input, task) {
  if (input === "first") {
    task.log("SECRET é log");
    await task.progress("SECRET progress");
    await task.publish("value", "SECRET é value");
    await task.step("stream", async (step) => {
      await Promise.all(ENTRIES.map((each) => step.append("s", each)));
    });
    await (await task.receiveRequest("ask")).reply("SECRET reply");
  }
  if ((await task.receive("next")) === "end") return [input, await task.receive("carried")];
  return await task.continueWith("SECRET input");
}

function deploys({ once, sleep }) {
  return (options, use = (handle) => handle.send("next", "continue")) =>
    once(async (q) => {
      const type = q.tasks.define("t", endless, options);
      type.start();
      await use(await type.submit("first", { id: "a" }), q);
      await sleep(2_000);
    });
}

async function begin(handle) {
  await handle.send("carried", "SECRET message");
  await handle.request("ask", 1, { id: "r" });
}

const storedAt = async ({ store }, prefix) => (await store.range(rangeRequest(prefix, prefixRange(prefix)))).kvs;

for (const [name, before, during, after, step, ids] of [
  ["a new key", using([OLD]), using([NEW, OLD]), using([NEW]), ["remove-key", "old"], ["new"]],
  ["ciphertext", {}, using([NEW], { allowPlaintext: true }), using([NEW]), ["require-encryption", "task/t"], ["new"]],
  ["plain text", using([OLD]), using([OLD], { decryptOnly: true }), {}, ["remove-codec", "task/t"], []],
] as const) {
  scenario(`a continuation converts all that it carries to ${name}`, async (world) => {
    const [{ admin, against, sleep }, deploy] = [world, deploys(world)];
    await deploy(before, begin);
    await deploy(during, async (handle, q) => {
      assert.match(await against(...step), /values/);
      await handle.send("next", "continue");
      await sleep(2_000);
      assert.equal(await against(...step), "");
      const read = countKeysRead(q.store);
      await handle.send("next", "continue");
      await sleep(2_000);
      assert.ok(read.keys < ENTRIES.length, "the stream is read once");
    });
    assert.deepEqual(
      (await keyUsage(admin)).map(({ id }) => id),
      ids,
    );
    assert.equal(
      (await storedAt(admin, "task/")).some(({ value }) => value.includes("SECRET")),
      ids.length === 0,
    );
    const root = "task/t//steps/a/";
    const sizes = (await storedAt(admin, `${root}~/`)).map(({ key, value }) => key.length - root.length + value.length);
    assert.equal(
      JSON.parse((await storedAt(admin, `${root}o/s`))[0].value).bytes,
      sizes.reduce((a, b) => a + b),
    );
    await deploy(after, async (handle) => {
      assert.equal((await handle.status()).progress, "SECRET progress");
      assert.equal(await handle.published("value"), "SECRET é value");
      assert.equal(await handle.request("ask", 1, { id: "r" }), "SECRET reply");
      assert.equal((await handle.logs()).lines[0].message, "SECRET é log");
      await handle.send("next", "end");
      assert.deepEqual(await handle.result(), ["SECRET input", "SECRET message"]);
      assert.deepEqual(await Array.fromAsync(handle.stream("s"), ({ value }) => value), ENTRIES);
    });
  });
}

scenario("a secret in doubt replaces no value", async (world) => {
  const deploy = deploys(world);
  await deploy(using([OLD, NEW]), begin);
  await deploy(using([TYPO, OLD]));
  assert.deepEqual((await keyUsage(world.admin))[0], { id: "new", values: 1, foundIn: ["task/t"] });
});

scenario("a secret that came first is in doubt once another appears", async (world) => {
  const deploy = deploys(world);
  await deploy(using([OLD, TYPO]), begin);
  await world
    .client()
    .tasks.type("t", using([OLD, NEW]))
    .submit(0, { delayMs: 1e9 });
  await deploy(using([TYPO, OLD]));
  assert.equal((await keyUsage(world.admin))[0].values, 1);
});

scenario("values that the worker refuses or cannot read stay as they are", async (world) => {
  const [{ admin }, deploy] = [world, deploys(world)];
  await deploy(using([OLD]), begin);
  const values = ['"plain"', "{", JSON.stringify({ "$quorate.text": using([TYPO]).codec.encode(1) })];
  for (const [at, value] of values.entries()) await admin.kv.put(`task/t//steps/a/p/x${at}`, value);
  await deploy(using([{ ...NEW, id: "next" }, OLD]));
  assert.deepEqual(
    (await storedAt(admin, "task/t//steps/a/p/x")).map(({ value }) => value),
    values,
  );
  assert.equal(await world.against("remove-key", "old"), "");
});

scenario(
  "a scheduler with the codec re-encrypts frequent and rare schedules, and leaves plain ones",
  async ({ client, once, admin, sleep }) => {
    for (const [name, options] of [
      ["plain", {}],
      ["old", using([OLD], { allowPlaintext: true })],
    ] as const) {
      for (const everyMs of [20_000, 1e10]) {
        await once((q) =>
          q.schedules.put(`${name} ${everyMs}`, { everyMs, task: q.tasks.type("t", options), input: "é" }),
        );
      }
    }
    const q = client();
    q.tasks.type("t", using([NEW, OLD], { allowPlaintext: true }));
    const stop = new AbortController();
    const running = q.schedules.run({ signal: stop.signal });
    await sleep(100_000);
    stop.abort();
    await running;
    const { keys, steps } = await encryptionReport(admin);
    assert.deepEqual([keys[1].id, keys[1].values], ["old", 0]);
    assert.equal(steps[2].reasons[1], "schedules to put again: plain 10000000000, plain 20000");
    assert.deepEqual(
      (await q.schedules.list()).map(({ input }) => input),
      ["é", "é", "é", "é"],
    );
  },
);
