/** A `Temporal` value reaches a handler as such, or is refused. In a result, it is text unless its class is registered. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { json, Quorate, temporalClasses } from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";

const DAY = Temporal.PlainDate.from("2030-02-02");
const ZONED = Temporal.ZonedDateTime.from("1880-02-02T10:00[Europe/Paris]");
const ALL = [
  DAY,
  ZONED,
  ZONED.toInstant(),
  ZONED.toPlainTime(),
  ZONED.toPlainDateTime().withCalendar("japanese"),
  DAY.toPlainMonthDay(),
  DAY.toPlainYearMonth(),
  Temporal.Duration.from("P1M2DT3H"),
];
const REFUSAL =
  /has a Temporal\.PlainDate at \.day, which would arrive as text; give its toString\(\), or .*temporalClasses\(\)/;
const described = (values) => values.map((value) => `${value[Symbol.toStringTag]} ${value}`);

function setUp(classes = {}) {
  const world = new MemoryWorld();
  return { q: new Quorate(world.client().store, { classes }), run: (promise) => world.runUntil(promise) };
}

test("it is refused in an input or a message, and nothing is stored", async () => {
  const { q, run } = setUp();
  const value = { day: DAY };
  const type = q.tasks.type("ship");
  const secret = q.tasks.type("secret", { codec: encrypted({ keys: [{ id: "a", secret: Buffer.alloc(32, 1) }] }) });
  const task = await run(type.submit(null));
  for (const give of [
    () => type.submit(value),
    () => secret.submit(value),
    () => task.send("day", value),
    () => q.schedules.put("daily", { everyMs: 60_000, task: type, input: value }),
    () => q.sagas.type("ship").start(value),
  ])
    await assert.rejects(run(Promise.try(give)), { code: "INVALID_ARGUMENT", message: REFUSAL });
  for (const each of ALL) await assert.rejects(run(type.submit(each)), /input is a Temporal\.\w+, which would arrive/);
  const parent = q.tasks.define("parent", (_, task) => task.call("ship", type, value).catch(String));
  parent.start();
  assert.match(await run(parent.run(null)), REFUSAL);
  assert.deepEqual([await run(type.count()), await run(q.schedules.list())], [1, []]);
});

test("it is text in a result, a checkpoint and a published value", async () => {
  const { q, run } = setUp();
  const type = q.tasks.define("today", async (_, task) => {
    await task.checkpoint(DAY);
    await task.publish("day", DAY);
    return [await task.step("today", () => DAY), DAY];
  });
  type.start();
  assert.deepEqual(await run(type.run(null)), ["2030-02-02", "2030-02-02"]);
});

test("a codec, and the fromJSON of a class that contains it, decide what arrives", async () => {
  class Booking {
    day;
    constructor(day) {
      this.day = day;
    }
  }
  const { q, run } = setUp({
    Booking: { class: Booking, fromJSON: ({ day }) => new Booking(Temporal.PlainDate.from(day)) },
  });
  const arrives = (name, input, options?) => {
    const type = q.tasks.define(name, ({ day }) => day.dayOfWeek ?? day, options);
    type.start();
    return run(type.run(input));
  };
  assert.equal(await arrives("class", new Booking(DAY)), 6);
  assert.equal(await arrives("structured", { day: DAY }, { codec: structured() }), 6);
  assert.equal(await arrives("json", { day: DAY }, { codec: json() }), "2030-02-02");
  await assert.rejects(arrives("beside", { booking: new Booking(DAY), day: DAY }), REFUSAL);
});

test("temporalClasses() keeps all eight classes", async () => {
  const { q, run } = setUp(temporalClasses());
  const type = q.tasks.define("echo", async (input, task) => [...input, ...(await task.receive("more"))]);
  type.start();
  const task = await run(type.submit(ALL));
  await run(task.send("more", ALL));
  const result = await run(task.result());
  assert.deepEqual(described(result), described([...ALL, ...ALL]));
  assert.ok(result[1].equals(ZONED));
});

test("a time keeps its instant after its zone's rules have changed", () => {
  const { fromJSON } = temporalClasses()["Temporal.ZonedDateTime"];
  assert.equal(String(fromJSON("2030-01-01T12:00+05:00[Europe/Paris]").toInstant()), "2030-01-01T07:00:00Z");
  assert.throws(() => temporalClasses({}), { code: "INVALID_ARGUMENT", message: /Temporal of this runtime/ });
});
