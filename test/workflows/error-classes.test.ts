/** Which class a stored error gets, if names are shared or change between builds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ZodError, z } from "zod";
import { NonRetryableError } from "../../src/index.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { storedUnder } from "./store-faults.ts";

const AMBIGUOUS = "QUORATE_AMBIGUOUS_ERROR_CLASS";
const named = (name, base = Error) => ({ [name]: class extends base {} })[name];
const chain = (...names) => names.reduceRight((base, name) => named(name, base), Error);
const fail = (error) => () => Promise.reject(error);
const count = (warnings, code) => warnings.filter((warning) => warning.startsWith(code)).length;

/**
 * A step throws under the option `before`, and a replay under `after` tests `candidates` with `instanceof`.
 * Returns the indexes of those that hold.
 */
async function replay(thrown, before, after, candidates, { read = (error) => error, ...options } = {}) {
  const { define, run, world, warnings } = setUpHandler();
  const handler = async (_, task) => {
    const error = await task.step("pay", fail(thrown), { attempts: 1 }).catch((caught) => caught);
    await task.receive("go");
    return candidates.flatMap((type, at) => (read(error) instanceof type ? [at] : []));
  };
  const type = define(handler, { ...options, errors: before });
  const worker = type.start();
  const task = await run(type.submit(null));
  await world.advance(3_000);
  await run(worker.drain());
  const stored = storedUnder(world, "task/").map(({ value }) => value);
  define(handler, { ...options, errors: after }).start();
  await run(task.send("go"));
  return { classes: await run(task.result()), warnings: warnings(), stored: String(stored) };
}

test("ancestors tell the classes of a list apart, also after they have changed", async () => {
  const [A, B] = [chain("RateLimit", "Api", "SdkA"), chain("RateLimit", "Api", "SdkB")];
  const [newA, newB] = [chain("RateLimit", "Http", "Api", "SdkA"), chain("RateLimit", "SdkB")];
  for (const [at, Thrown] of [A, B].entries()) {
    const same = await replay(new Thrown(), [A, B], [A, B], [A, B]);
    assert.deepEqual([same.classes, same.warnings], [[at], []]);
    assert.deepEqual((await replay(new Thrown(), [A, B], [newB, newA], [newA, newB])).classes, [at]);
  }
  const Alone = chain("RateLimit", "Other");
  assert.deepEqual((await replay(new A(), [A], [Alone], [Alone])).classes, [0]);
  assert.deepEqual((await replay(new (named("Sub", A))(), [A, B], [A, B], [A, B])).classes, [0]);
});

test("twins cause one warning in a list, and are told apart by keys", async () => {
  const [A, B] = [named("Twin"), named("Twin")];
  const listed = await replay(new A(), [A, B], [A, B], [A, B]);
  assert.deepEqual([listed.classes, count(listed.warnings, AMBIGUOUS)], [[1], 1]);
  assert.deepEqual((await replay(new A(), [A, A], [A, A], [A])).warnings, []);
  const keyed = await replay(new A(), { A, B }, { A, B }, [A, B]);
  assert.deepEqual([keyed.classes, keyed.warnings], [[0], []]);
  assert.deepEqual((await replay(new A(), { B }, { B }, [B])).classes, [], "an unlisted twin");
  assert.deepEqual((await replay(new A(), { A, B }, { B }, [B])).classes, [], "a twin that is no longer listed");
  const other = { Twin: named("Other") };
  assert.deepEqual(
    (await replay(new A(), other, other, [other.Twin])).classes,
    [],
    "an unlisted class named like a key",
  );
});

test("keys hold when minified names swap, also for subclasses, causes and encrypted errors", async () => {
  const [before, after] = [
    { Declined: named("t"), SoldOut: named("s") },
    { Declined: named("s"), SoldOut: named("t") },
  ];
  const swap = (thrown, options?) => replay(thrown, before, after, Object.values(after), options);
  const plain = await swap(new before.SoldOut());
  assert.deepEqual([plain.classes, plain.warnings], [[1], []]);
  assert.deepEqual((await swap(new (named("s", before.Declined))())).classes, [0]);
  assert.deepEqual((await swap(new (named("s"))())).classes, []);
  const large = { Declined: named("aBc") };
  assert.deepEqual((await replay(new (named("aBc"))(), before, large, [large.Declined])).classes, []);
  const cause = new before.SoldOut();
  assert.deepEqual((await swap(new Error("", { cause }), { read: (error) => error.cause })).classes, [1]);
  assert.deepEqual((await swap(new AggregateError([cause]), { read: (error) => error.errors[0] })).classes, [1]);
  const secret = await swap(cause, { codec: encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, "k") }] }) });
  assert.deepEqual(
    [secret.classes, plain.stored.includes("SoldOut"), secret.stored.includes("SoldOut")],
    [[1], true, false],
  );
});

test("a key that the reader lacks never falls back on a minified name", async () => {
  const Base = named("b");
  const [SoldOut, Declined] = [named("s", Base), named("s")];
  for (const after of [{ Declined }, [Declined]]) {
    assert.deepEqual((await replay(new SoldOut(), { SoldOut }, after, [Declined])).classes, []);
  }
  const { classes, warnings } = await replay(new SoldOut(), { SoldOut, Base }, { Declined, Base }, [Declined, Base]);
  assert.deepEqual(classes, [1]);
  assert.match(warnings.join(), /QUORATE_UNDECLARED_ERROR.*lacks the class SoldOut/);
});

test("a waiting workflow survives a change between the list and the object", async () => {
  const [A, B, Minified] = [chain("RateLimit", "SdkA"), chain("RateLimit", "SdkB"), named("m")];
  const toObject = await replay(new A(), [A, B], { First: A, RateLimit: B }, [A, B]);
  assert.deepEqual([toObject.classes, toObject.warnings], [[0], []]);
  assert.deepEqual((await replay(new A(), { First: A, Second: B }, [A, B], [A, B])).classes, [0]);
  assert.deepEqual((await replay(new A(), [A], { RateLimit: Minified }, [Minified])).classes, [0]);
  assert.deepEqual((await replay(new Minified(), { RateLimit: Minified }, [A], [A])).classes, [0]);
  const minified = await replay(new Minified(), [Minified], { Minified }, [Minified]);
  assert.deepEqual([minified.classes, count(minified.warnings, AMBIGUOUS)], [[0], 2]);
  assert.match(minified.warnings[0], /looks minified.*errors: \{ CardDeclined.*keepNames/);
});

test("a class may have two keys, or any key of up to 128 bytes", async () => {
  const [Old, New, Other] = [named("a"), named("b"), named("a")];
  const keeps = async (before, after) =>
    assert.deepEqual((await replay(new Old(), before, { Other, ...after }, [Other, New])).classes, [1]);
  await keeps({ Old }, { New, Old: New });
  await keeps({ New: Old, Old }, { Old: New });
  for (const key of ["__proto__", "constructor", "length", "0", "é".repeat(64)])
    await keeps({ [key]: Old }, { [key]: New });
});

test("a class with its own instanceof is found by its key", async () => {
  const { error } = z.string().safeParse(1);
  const read = (copy) => (Object.hasOwn(copy.flatten(), "formErrors") ? copy : null);
  const options = { read };
  assert.deepEqual(
    (await replay(error, { Invalid: ZodError }, { Invalid: ZodError }, [ZodError], options)).classes,
    [0],
  );
});

for (const [lister, sharesClient, rethrows] of [
  ["parent", true, false],
  ["both", false, false],
  ["both", false, true],
]) {
  test(`a child's error keeps its class in the next build: listed by ${lister}, one client ${sharesClient}, rethrown ${rethrows}`, async () => {
    const { q, world, run, define, name, warnings } = setUpHandler();
    const build = (names) => ({
      Declined: named(names[0], NonRetryableError),
      SoldOut: named(names[1], NonRetryableError),
    });
    const [before, after] = [build("ts"), build("st")];
    const options = (errors) => ({ errors });
    const { tasks } = sharesClient ? q : addClient(world).q;
    const own = lister === "both" ? before : undefined;
    const leaf = tasks.define(
      `${name}-leaf`,
      fail(new before.SoldOut()),
      options(rethrows ? { Other: before.SoldOut } : own),
    );
    // Its worker stores the key that it has for the copy's class.
    const middle = addClient(world).q.tasks.define(
      `${name}-middle`,
      (_, task) => task.call("leaf", leaf, null).catch(({ cause }) => Promise.reject(cause)),
      options({ ...before, Other: before.SoldOut }),
    );
    const parent = (errors) =>
      define(async (_, task) => {
        const { cause } = await task.call("child", rethrows ? middle : leaf, null).catch((error) => error);
        return Object.keys(errors).filter((key) => cause instanceof errors[key]);
      }, options(errors));
    const first = parent(before);
    const worker = first.start();
    const task = await run(first.submit(null));
    await world.advance(3_000);
    await run(worker.drain());
    leaf.start();
    middle.start();
    await world.advance(3_000);
    parent(after).start();
    assert.deepEqual([await run(task.result()), warnings()], [["SoldOut"], []]);
  });
}

test("an invalid option names the entry and the remedy", () => {
  const { define } = setUpHandler();
  const Declined = named("Declined");
  for (const [errors, message] of [
    [{ Declined: undefined }, /errors\["Declined"\] is undefined: give a class/],
    [{ Declined: new Declined() }, /give a class/],
    [{ Declined: () => new Declined() }, /give a class/],
    [{ ["x".repeat(129)]: Declined }, /a key of errors is .* 1 to 128 bytes/],
    [{ "": Declined }, /a key of errors/],
    [{ __proto__: Declined }, /a plain object as in errors: \{/],
    [new Map([["Declined", Declined]]), /a plain object/],
    [Declined, /an array of classes, or a plain object/],
  ]) {
    assert.throws(() => define(() => 1, { errors }), { code: "INVALID_ARGUMENT", message });
  }
});
