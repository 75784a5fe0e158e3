/** Each test runs one handler in the worker and in a child, and compares what the application sees. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { refusalIn } from "../../../src/client/context/unavailable.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { newPath, q, serve, until } from "./fixture.ts";
import inWorker, { ENDINGS, VALUES } from "./parity-jobs.mjs";

const MODULE = new URL("./parity-jobs.mjs", import.meta.url);
const children = { task: isolated(MODULE), step: isolated(MODULE, { kind: "step" }) };

async function compare(kind, observe) {
  const [actual, expected] = await Promise.all([children[kind], inWorker].map(observe));
  assert.deepEqual(actual, expected);
  return actual;
}

async function byName(names, observe) {
  const seen = {};
  for (const name of names) seen[name] = await observe(name);
  return seen;
}

const codeOf = ({ code }) => code;
const inStep = (handler) => (input, task) => task.step("step", (step) => handler(input, step), { attempts: 1 });

for (const [format, options] of Object.entries({ JSON: {}, structured: { codec: structured() } })) {
  for (const [kind, job, attempts] of [
    ["task", "result", 1],
    ["task", "checkpoint", 2],
    ["step", "result", 1],
    ["step", "publish", 1],
  ] as const) {
    test(`${format}: a ${kind}'s ${job}`, async (t) => {
      const seen = await compare(kind, (handler) => {
        const { run } = serve(t, kind === "step" ? inStep(handler) : handler, { attempts, ...options });
        // Each refused value aborts its attempt, which costs a new child.
        const names = job === "publish" ? ["toJson", "proto", "function"] : Object.keys(VALUES);
        return byName(names, (name) => run([job, name]).catch(codeOf));
      });
      if (job === "publish") assert.equal(seen.function, "TASK_FAILED");
      else assert.deepEqual(seen.driverResult, { rows: [{ at: new Date(1) }], parsers: [null] });
    });
  }
}

test("errors, snoozes and unavailable()", async (t) => {
  const seen = await compare("task", (handler) => {
    const thrown = {};
    const endOnce = async (name, task) => {
      if (name in thrown) return task.attempt;
      throw (thrown[name] = await Promise.try(handler, ["ending", name], task).catch((error) => error));
    };
    const { run } = serve(t, endOnce, { attempts: 2 });
    return byName(Object.keys(ENDINGS), async (name) => {
      const attempt = await run(name).catch(codeOf);
      const { constructor, message, code, cause } = thrown[name];
      return { attempt, constructor, message, code, cause: String(cause), refusal: refusalIn(thrown[name]) };
    });
  });
  assert.deepEqual([seen.error.attempt, seen.unavailable.attempt, seen.unavailable.refusal.scope], [2, 1, "worker"]);
});

test("unavailable() in a step reaches no catch block", async (t) => {
  const result = await compare("step", (handler) => {
    const inputs = [
      ["ending", "unavailable"],
      ["result", "toJson"],
    ];
    return serve(t, (_, task) =>
      inStep((_input, step) => handler(inputs.shift(), step))(null, task).catch(String),
    ).run();
  });
  assert.deepEqual(result, { user: "Ada" });
});

test("a dependency whose result was not stored fails only a handler that reads it", async (t) => {
  const [[state]] = await compare("task", async (handler) => {
    const { type } = serve(t, handler);
    const after = [await type.submit(["result", "endless"])];
    return await (await type.submit(["dependencies"], { after })).result();
  });
  assert.equal(state, "done");
});

test("the context can be destructured, spread and changed", async (t) => {
  await compare("task", async (handler) => {
    const key = newPath();
    const handle = await serve(t, handler).type.submit(["context", key]);
    return [await handle.result(), (await handle.logs()).lines[0].message, (await q.kv.get(key)).value];
  });
});

test("a result that cannot be kept is reported with its path", async (t) => {
  const messages = [];
  const listener = ({ message }) => messages.push(message);
  process.on("warning", listener);
  t.after(() => process.off("warning", listener));
  await compare("task", (handler) => serve(t, handler).run(["result", "promise"]).catch(codeOf));
  await until("both warnings", () =>
    assert.equal(messages.filter((each) => /Promise at \.later/.test(each)).length, 2),
  );
});
