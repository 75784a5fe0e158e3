/** Sends values that look like markers through a client that could decrypt them, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { text } from "../../../src/client/kv/codec.ts";
import { saga } from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { readable } from "../../../src/work/tasks/readable.ts";
import { TaskCodec } from "../../../src/work/tasks/store/task-codec.ts";
import { addClient } from "../../jobs/program.ts";
import { CIPHERTEXT, CODEC, ENVELOPE, KEYS, SECRET, TEXTS } from "./lookalikes.ts";

const DETAILS = { details: true };
const copy = (value) => JSON.parse(JSON.stringify(value));
const texts = fc.constantFrom(...TEXTS);
const marker = fc.tuple(fc.constantFrom("$quorate.text", "$quorate.bytes"), texts);
const escapes = fc.tuple(fc.constant("$quorate.escaped"), fc.constantFrom("+", "++", "", 1));
const objects = fc
  .oneof(fc.tuple(marker), fc.tuple(marker, escapes), fc.tuple(escapes, marker), fc.tuple(marker, marker))
  .map(Object.fromEntries);
const values = fc.oneof(
  { arbitrary: objects, weight: 4 },
  texts,
  objects.map((value) => ({ value, isEncrypted: true, message: CIPHERTEXT, apart: true, notStored: {}, chunks: {} })),
);

const CODECS = [
  ["no codec", undefined, values, ENVELOPE],
  ["structured()", structured(), values, ENVELOPE],
  ["text", text, texts, CIPHERTEXT],
  ["decryptOnly", encrypted({ keys: KEYS, decryptOnly: true }), values, ENVELOPE],
  ["encrypted()", CODEC, values, ENVELOPE],
] as const;

async function inWorld(body, codec?) {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  q.tasks.type("secret", { codec: CODEC });
  const run = (name, handler, options = {}) => {
    const type = q.tasks.define(name, handler, { codec, attempts: 1, ...options });
    type.start().on("failed", () => undefined);
    return type;
  };
  await world.runUntil(body({ q, run, keyless: addClient(world).q }));
}

async function passValue({ q, run }, value) {
  const same = (found, where) => assert.deepEqual({ [where]: found }, { [where]: value });
  const echo = run("echo", (input) => input);
  const flow = run("flow", async (input, task) => {
    if (input === "first") return await task.continueWith(value);
    same(input, "continuation");
    await task.step("save", () => Promise.all([task.checkpoint(value), task.progress(value)]).then(() => null));
    same(await task.step("step", () => value), "step");
    same(await task.step("throw", () => Promise.reject(value)).catch((thrown) => thrown), "thrown");
    same(await task.call("child", echo, value), "child");
    await task.publish("value", value);
    await task.append("stream", value);
    await task.sleep("replay", 3_000);
    same(task.state, "checkpoint");
    const request = await task.receiveRequest("ask");
    await request.reply(request.value);
    return await task.receive("message");
  });
  const handle = await flow.submit("first");
  same(await handle.request("ask", value), "reply");
  same((await handle.status()).progress, "progress");
  await handle.send("message", value);
  same(await handle.result(), "result");
  same(await handle.published("value"), "published");
  same((await Array.fromAsync(handle.stream("stream")))[0].value, "stream");
  const { result, steps } = await handle.status(DETAILS);
  same(readable(result), "CLI");
  for (const name of ["step", "child"]) same(steps.find((step) => step.name === name).result, "timeline");

  const join = run("join", async (_, task) => (await task.dependencies())[0].result);
  await q.schedules.put("typed", { everyMs: 1e9, task: echo, input: value });
  const [listed] = await q.schedules.list();
  same(listed.input, "listed");
  await q.schedules.put("named", { everyMs: 1e9, task: "echo", input: listed.input });
  const delayed = await echo.submit(value, { delayMs: 100 });
  same((await delayed.status(DETAILS)).input, "details");
  await echo.handle("started").send("note", undefined, { start: { input: value } });
  await q.transaction((tx) => tx.on(echo).submit(value, { id: "transaction" }));
  const handles = {
    delayed,
    started: echo.handle("started"),
    transaction: echo.handle("transaction"),
    bulk: (await echo.submitAll([{ input: value }]))[0],
    debounced: await echo.submit(value, { debounce: { key: "k", windowMs: 100 } }),
    dependency: await join.submit(null, { after: [handle] }),
    typedSchedule: await q.schedules.trigger("typed"),
    namedSchedule: await q.schedules.trigger("named"),
  };
  for (const [where, each] of Object.entries(handles)) same(await each.result(), where);

  const plan = saga().step("echo", { run: (input) => input });
  same((await (await q.sagas.define("saga", plan).start(value)).result()).echo, "saga");
}

async function passTexts({ run }, messages) {
  const errorOf = (message, cause?) =>
    Object.assign(new Error(message, { cause }), { name: "", code: "TASK_FAILED", isEncrypted: true });
  const fail = (message) => Promise.reject(errorOf(message, errorOf(message)));
  const child = run("child", async (message, task) => {
    task.log(message);
    const error = await task.step("step", () => fail(message), { attempts: 2 }).catch((thrown) => thrown);
    await task.sleep("replay", 3_000);
    throw error;
  });
  const parent = run("parent", (message, task) =>
    task.call("child", child, message).catch((error) => [error.message, error.cause.message]),
  );
  const join = run("join", async (_, task) => (await task.dependencies())[0].reason);
  const check = async (message) => {
    const handle = await child.submit(message);
    await assert.rejects(handle.result(), { message: `the task ${handle.id} failed: ${message}` });
    const { reason, errors, steps } = await handle.status(DETAILS);
    const dependent = await join.submit(null, { after: [handle] });
    await assert.rejects(dependent.result());
    const [quoted, cause] = await (await parent.submit(message)).result();
    const found = [
      reason,
      ...[errors[0], steps[0]].flatMap(({ error }) => [error.message, error.cause.message]),
      (await handle.logs()).lines[0].message,
      await (await join.submit(null, { after: [handle], join: "settled" })).result(),
      ...[quoted, (await dependent.status()).reason].map((each) => each.replace(/^.*? failed: /, "")),
      cause,
    ];
    assert.deepEqual(found, Array(found.length).fill(message));
  };
  await Promise.all(messages.map(check));
}

for (const [name, codec, arbitrary, example] of CODECS) {
  test(`${name}: a lookalike is read as it was written`, async () => {
    const tasks = new TaskCodec("t", codec, new Map([["secret", CODEC]]));
    const property = fc.property(arbitrary, async (value) => {
      const forms = [copy(tasks.storeTaskInput(value, "submit", false))];
      forms.push(JSON.parse(Buffer.from(tasks.encodeOutput(value, "result"), "latin1").toString()));
      for (const stored of forms) {
        assert.deepEqual([tasks.revive(stored, "value"), await tasks.read(stored, "value")], [value, value]);
      }
    });
    await fc.assert(property, { numRuns: 200 });
  });

  test(`${name}: a lookalike passes every entrance unchanged`, async () => {
    const property = fc.property(arbitrary, (value) => inWorld((world) => passValue(world, value), codec));
    await fc.assert(property, { numRuns: 2, examples: [[example]], endOnFailure: true });
  });
}

test("errors, reasons and log lines that look encrypted are unchanged, also where other tasks quote them", async () => {
  await inWorld((world) => passTexts(world, TEXTS.slice(0, 6)));
  await inWorld((world) => passTexts(world, [CIPHERTEXT]), CODEC);
});

test("a value is escaped if only its JSON looks like an envelope, and if it is stored in chunks", () =>
  inWorld(async ({ run }) => {
    const large = { "$quorate.text": CIPHERTEXT + "A".repeat(1_400_000) };
    for (const [at, value] of [{ toJSON: () => ENVELOPE }, { ...ENVELOPE, other: undefined }, large].entries()) {
      const type = run(`t${at}`, (input) => (assert.deepEqual(input, copy(value)), value));
      assert.deepEqual(await (await type.submit(value)).result(), copy(value));
    }
  }));

test("a reader without the codec decodes a lookalike of structured(), and no user's text", () =>
  inWorld(async ({ run, keyless }) => {
    const read = async (name, codec, value) => {
      const { id } = await run(name, () => value, { codec }).submit(null);
      return await keyless.tasks.type(name).handle(id).result();
    };
    assert.deepEqual(await read("a", structured(), ENVELOPE), ENVELOPE);
    await assert.rejects(read("b", text, "devalue:[1]"), { code: "INVALID_VALUE" });
  }));

test("a plain task reads the results and errors of an encrypted child and dependency", () =>
  inWorld(async ({ run }) => {
    const child = run("secret", (isGood) => (isGood ? SECRET : Promise.reject(new Error(SECRET))), { codec: CODEC });
    const parent = run("parent", async (_, task) => [
      await task.call("good", child, true),
      await task.call("bad", child, false).catch((error) => error.cause.message),
      ...(await task.dependencies()).map(({ result, reason }) => result ?? reason),
    ]);
    const after = [await child.submit(true), await child.submit(false)];
    const handle = await parent.submit(null, { after, join: "settled" });
    assert.deepEqual(await handle.result(), [SECRET, SECRET, SECRET, `Error: ${SECRET}`]);
  }));

test("a client without the keys passes on the stored inputs that it has read, and no others", () =>
  inWorld(async ({ q, run, keyless }) => {
    const type = run("secret", (input) => input, { codec: CODEC });
    await q.schedules.put("a", { everyMs: 1e9, task: type, input: SECRET });
    const [listed] = await keyless.schedules.list();
    await keyless.schedules.put("a", copy(listed));
    await keyless.schedules.put("b", listed);
    for (const name of ["a", "b"]) assert.equal(await (await q.schedules.trigger(name)).result(), SECRET);
    await assert.rejects(keyless.schedules.put("c", copy(listed)), { code: "ENCRYPTION_KEY_MISSING" });

    const plain = keyless.tasks.type("secret");
    const { input } = await plain.handle((await type.submit(SECRET, { delayMs: 1e6 })).id).status(DETAILS);
    assert.equal(await type.handle((await plain.submit(input)).id).result(), SECRET);
    await assert.rejects(plain.submit(copy(input)), { code: "ENCRYPTION_KEY_MISSING" });
  }));

test("an input that may be a copy of a stored one gives a warning", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  await inWorld(({ q }) => q.tasks.type("copied").submit(ENVELOPE));
  assert.match(JSON.stringify(mock.calls.map((call) => call.arguments)), /copied.*QUORATE_ENCODED_INPUT/);
});

test("a codec around encrypted() is refused", () =>
  inWorld(async ({ q }) => {
    const codec = { ...CODEC, encode: (value) => CODEC.encode(value) };
    await assert.rejects(q.tasks.type("t", { codec }).submit(1), /a codec around encrypted/);
  }));

test("decryptOnly writes what a type without keys writes", () => {
  const written = (codec) => {
    const tasks = new TaskCodec("t", codec, new Map());
    const stored = [undefined, null, 1, ENVELOPE].map((value) => [
      tasks.storeTaskInput(value, "submit", false),
      tasks.encodeOutput(value, "result"),
    ]);
    return [stored, tasks.cipher.storeText("a"), tasks.cipher.storeError({ name: "Error", message: "a" })];
  };
  for (const codec of [undefined, structured()]) {
    assert.deepEqual(written(encrypted({ keys: KEYS, codec, decryptOnly: true })), written(codec));
  }
});
