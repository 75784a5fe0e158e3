/** Every run of a handler gets the same copy of a step's error. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import pino from "pino";
import { ZodError, z } from "zod";
import { NonRetryableError, QuorateError, SnoozeError, snooze } from "../../src/index.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { storedUnder } from "./store-faults.ts";

class ApiError extends Error {
  readonly #status = 402;
  readonly body = { reason: "lost card" };
  readonly socket = new Map();
  has(status) {
    return this.#status === status;
  }
  get status() {
    return this.#status;
  }
}

const fail = (error) => () => Promise.reject(error);
const zodError = (schema, value) => schema.parseAsync(value).catch((error) => error);

/** Returns what `read` gives in the first run, after checking that another worker's replay gives the same. */
async function caught(thrown, read, options = {}, { later = options, children = 0, childOptions = {} } = {}) {
  const { q, start, define, run, world, warnings } = setUpHandler();
  let call = (task) => task.step("pay", fail(thrown));
  for (let n = 0; n < children; n++) {
    const inner = call;
    const child = q.tasks.define(`child${n}`, (_, task) => inner(task), { attempts: 1, ...childOptions });
    child.start().on("failed", () => undefined);
    call = (task) => task.call("pay", child, null);
  }
  const seen = [];
  const handler = async (_, task) => {
    await call(task).catch((error) => seen.push(read(error, task)));
    await task.receive("m");
  };
  const { task, worker } = await start(handler, options);
  await world.advance(1_500);
  await run(worker.drain());
  const stored = storedUnder(world, "task/")
    .map(({ value }) => value)
    .join();
  define(handler, later).start();
  await run(task.send("m", true).then(() => task.result()));
  assert.deepEqual(seen, [seen[0], seen[0]]);
  return { value: seen[0], warnings: warnings().join(), stored };
}

const readApi = (error) => [error instanceof ApiError, error.status, error.body.reason];
const readZod = (error) => [
  error instanceof ZodError,
  error instanceof Error,
  error.issues,
  error.message,
  error.flatten(),
];

for (const [kind, thrown, read, errors = []] of [
  ["a listed class with a private field", new ApiError("no"), readApi, [ApiError]],
  ["the data of an unlisted class", new ApiError("no"), (error) => [error.message, error.status, `${error}`, error.x]],
  [
    "a test for Quorate's classes",
    new ApiError("no"),
    (error) => [error instanceof SnoozeError, error instanceof QuorateError],
  ],
  ["a ZodError with a bigint", await zodError(z.object({ n: z.bigint().min(2n) }), { n: 1n }), readZod, [ZodError]],
  ["a ZodError with many issues", await zodError(z.number().array(), Array(100).fill("")), readZod, [ZodError]],
  ["an unlisted ZodError", await zodError(z.number(), ""), (error) => [error instanceof ZodError, error.issues]],
  [
    "a long AggregateError",
    new AggregateError(Array.from({ length: 12 }, () => new ApiError())),
    (error) => error.errors.map(readApi),
    [ApiError],
  ],
  [
    "an abort",
    AbortSignal.abort().reason,
    (error) => [error instanceof DOMException, error.name, error.code, error.message],
  ],
  ["a NonRetryableError", new NonRetryableError("no"), (error) => error instanceof NonRetryableError],
  ["a thrown null", null, (error) => error],
  ["a handler that changes its error", { tags: [] }, (error) => error.tags.push("seen")],
] as const) {
  test(`with ${kind}, every run sees what plain JavaScript would, without a warning`, async () => {
    const { value, warnings } = await caught(thrown, read, { errors });
    assert.deepEqual([value, warnings], [read(thrown), ""]);
  });
}

test("the first run keeps an unlisted class, and listing it serves the replays", async () => {
  const later = { errors: [ApiError] };
  const first = await caught(new ApiError(), readApi, {}, { later });
  assert.deepEqual([first.value, first.warnings], [[true, 402, "lost card"], ""]);
  const nested = new Error("", { cause: new AggregateError([new ApiError()]) });
  assert.equal((await caught(nested, ({ cause }) => cause.errors[0] instanceof ApiError, {}, { later })).value, true);
});

test("a child's unlisted class is reported, and listing it later changes no replay", async () => {
  const read = ({ cause }) => readApi(cause);
  const { value, warnings } = await caught(new ApiError(), read, {}, { later: { errors: [ApiError] }, children: 1 });
  assert.deepEqual(value, [false, 402, "lost card"]);
  assert.match(warnings, /^QUORATE_UNDECLARED_ERROR .*instanceof ApiError/);
});

test("a test for a symbol is reported only if the unlisted class may have had it", async () => {
  const mark = Symbol.for("sdk.error");
  class Marked extends Error {}
  Object.assign(Marked.prototype, { [mark]: true });
  assert.equal((await caught(new ApiError(), (error) => error[mark])).warnings, "");
  assert.match(
    (await caught(new Marked(), (error) => void Reflect.get(error, mark))).warnings,
    /^QUORATE_UNDECLARED_ERROR/,
  );
});

test("reading a lost part is reported, but logging the error is not", async () => {
  assert.match((await caught(new ApiError(), (error) => error.socket)).warnings, /has read error\.socket/);
  assert.equal((await caught(new ApiError(), (error, task) => task.log(error, { error }))).warnings, "");
});

test("a child's error is the cause, also through a parent that lacks its class, and stays encrypted", async () => {
  const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, "k") }] });
  for (const children of [1, 2]) {
    for (const childOptions of [{}, { codec }]) {
      const read = ({ code, cause }) => [code, ...readApi(children === 1 ? cause : cause.cause)];
      const { value, warnings, stored } = await caught(
        new ApiError(),
        read,
        { errors: [ApiError] },
        { children, childOptions },
      );
      assert.deepEqual([value, warnings], [["TASK_FAILED", true, 402, "lost card"], ""]);
      assert.equal(stored.includes("lost card"), !("codec" in childOptions));
    }
  }
});

test("a rethrown copy fails the task with the original, and with what the handler has assigned", async () => {
  for (const [original, options] of [
    [new ApiError("no"), { attempts: 2 }],
    [new NonRetryableError("no"), {}],
  ]) {
    const { define, run, warnings, world } = setUpHandler();
    let runs = 0;
    const type = define(async (_, task) => {
      runs += 1;
      await task.step("pay", fail(original), options).catch((error) => {
        throw Object.assign(error, { message: `order 7: ${error.message}` });
      });
    });
    const errors = [];
    type.start().on("failed", ({ error }) => errors.push(error === original));
    await assert.rejects(run(type.submit(null).then((task) => task.result())), /order 7: no/);
    await world.advance(100);
    assert.deepEqual([runs, errors, warnings()], [1, [true], []]);
  }
});

test("a snooze in a step uses no attempt", async () => {
  let calls = 0;
  const handler = (_, task) => task.step("pay", () => (++calls < 3 ? snooze(10) : calls));
  assert.equal(await setUpHandler().resultOf(handler, { attempts: 1 }), 3);
});

test("the copy has a response's own headers, but not its credentials, and can be serialized", async () => {
  const fields = { "x-own": "1", "set-cookie": "planted", "x-session-id": "planted" };
  const thrown = Object.assign(new Error(), {
    response: new Response("", { headers: fields }),
    data: { headers: { cookie: "planted" } },
  });
  const read = ({ response, data }) => [response.headers.get("x-own"), JSON.stringify(data)];
  const { value, warnings, stored } = await caught(thrown, read);
  assert.deepEqual([value, warnings, stored.includes("planted")], [["1", '{"headers":{}}'], "", false]);
});

test("a method that needs a private field fails the task, and no catch block compensates", async () => {
  let refunds = 0;
  const handler = (_, task) =>
    task
      .step("pay", fail(new ApiError()))
      .catch((error) => error.has(402))
      .catch(() => task.step("refund", () => ++refunds));
  await assert.rejects(setUpHandler().resultOf(handler, { errors: [ApiError] }), /error\.has.*private field/);
  assert.equal(refunds, 0);
});

test("an error whose class prints a private field is printed without it", async () => {
  class Declined extends Error {
    readonly #status = 402;
    readonly reason = "lost card";
    toJSON() {
      return this.describe();
    }
    describe() {
      return { status: this.#status };
    }
    override toString() {
      return `declined with ${this.#status}`;
    }
    [inspect.custom]() {
      return this.#status;
    }
  }
  const read = (error) => [
    JSON.parse(JSON.stringify(error)).reason,
    String(error),
    inspect(error).includes("lost card"),
  ];
  for (const errors of [[], [Declined]]) {
    const { value, warnings } = await caught(new Declined("no"), read, { errors });
    assert.deepEqual(value, ["lost card", "Error: no", true]);
    assert.match(warnings, /has read error\.describe/);
  }
});

test("reading data that the copy lacks fails the task before a wrong branch, but serializing the error does not", async () => {
  const thrown = Object.assign(new Error("no"), { codes: new Set([402]) });
  let refunds = 0;
  const handler = (_, task) =>
    task.step("pay", fail(thrown)).catch((error) => error.codes?.has(402) || task.step("refund", () => ++refunds));
  await assert.rejects(setUpHandler().resultOf(handler), /has read error\.codes/);
  assert.equal(refunds, 0);
  assert.equal(
    (await caught(thrown, (error) => JSON.stringify(error, Object.getOwnPropertyNames(error)))).warnings,
    "",
  );
});

test("an error inside plain data is kept, as in Prisma's meta, and loses its request and credentials", async () => {
  const inner = Object.assign(new Error("duplicate", { cause: { constraint: { fields: ["email"] } } }), {
    config: { url: "planted" },
  });
  const thrown = Object.assign(new Error(), { meta: { modelName: "User", inner, token: "planted" } });
  const { value, warnings, stored } = await caught(thrown, ({ meta }) => [meta.modelName, meta.inner.cause.constraint]);
  assert.deepEqual([value, warnings, stored.includes("planted")], [["User", { fields: ["email"] }], "", false]);
});

/** Asserts that a `catch` block fails its task by reading `path`, before it can start a step. */
async function assertLost(thrown, read, path) {
  let refunds = 0;
  const handler = (_, task) =>
    task.step("pay", fail(thrown)).catch((error) => read(error) ?? task.step("refund", () => ++refunds));
  await assert.rejects(setUpHandler().resultOf(handler), (error) => error.message.includes(`has read ${path},`));
  assert.equal(refunds, 0);
}

test("an instance whose JSON is a string or a number is kept as that, but no URL, row or bytes", async () => {
  const [price, count] = ["1.10", 3].map((json) => Object.create({ toJSON: () => json }));
  const row = Object.create({ toJSON: () => ({ email: "planted" }) });
  const lost = { link: new URL("https://a/planted"), row, bytes: Buffer.from("planted") };
  const thrown = Object.assign(new Error(), { price, cart: { counts: [count] }, ...lost });
  const { value, stored } = await caught(thrown, (error) => [error.price, error.cart.counts]);
  assert.deepEqual([value, stored.includes("planted")], [["1.10", [3]], false]);
  for (const name of Object.keys(lost)) await assertLost(thrown, (error) => error[name], `error.${name}`);
});

test("the items of a validation error keep their message and type, and no other field reads as undefined", async () => {
  class Item {
    readonly message = "invalid";
    readonly type = "notNull Violation";
    readonly path = "email";
    readonly instance = new Map([["row", "planted"]]);
  }
  const thrown = Object.assign(new Error(), { errors: Array.from({ length: 12 }, () => new Item()) });
  const { value, stored } = await caught(thrown, ({ errors }) => errors.map(({ message, type }) => [message, type]));
  assert.deepEqual([value, stored.includes("planted")], [Array(12).fill(["invalid", "notNull Violation"]), false]);
  await assertLost(thrown, ({ errors }) => errors[0].path, "error.errors[0].path");
});

test("a logger can read a list of errors whose items keep no field, in a thrown and in a returned error", async () => {
  class Violation {
    readonly property = "email";
    readonly target = new Map();
  }
  const error = new AggregateError([new Violation(), new Response("")], "invalid");
  const log = (err) => (pino({}, { write: () => undefined }).error({ err }), inspect(err), err.errors.length);
  assert.equal((await caught(error, log)).value, 2);
  await assertLost(error, ({ errors }) => errors[0].property, "error.errors[0].property");
  await assertLost(new AggregateError([new Map([[1, 2]])]), ({ errors }) => errors[0], "error.errors");
  const returned = (read) => setUpHandler().resultOf((_, task) => task.step("check", () => error).then(read));
  assert.equal(await returned(log), 2);
  await assert.rejects(
    returned(({ errors }) => errors[0].property),
    /"property" .* was not stored/,
  );
});

test("a lost list of errors, cause or getter of a response is not read in a shortened form, but can be printed", async () => {
  const many = new AggregateError(Array.from({ length: 2_000 }, () => new Error("one of many")));
  await assertLost(many, ({ errors }) => errors.length, "error.errors");
  const unkept = new Error("no", { cause: Object.assign(new Map(), { reason: "closed" }) });
  await assertLost(unkept, ({ cause }) => cause.reason, "error.cause.reason");
  const failed = Object.assign(new Error("no"), { response: new Response("") });
  await assertLost(failed, ({ response }) => response.redirected, "error.response.redirected");
  const print = (error, task) => (task.log(error), JSON.stringify(error), inspect({ error }).includes("one of many"));
  for (const thrown of [many, unkept, failed]) assert.equal((await caught(thrown, print)).value, thrown === many);
});
