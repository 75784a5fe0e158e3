/** The classes of real libraries, on the test kit. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { PrismaClientKnownRequestError, Decimal as PrismaDecimal } from "@prisma/client-runtime-utils";
import { Decimal } from "decimal.js";
import { DateTime } from "luxon";
import { temporalClasses } from "../../../src/core.ts";
import { checkWorkflow, exportHistory, replayWorkflow, testCluster } from "../../../src/testkit/index.ts";

const classes = {
  Decimal: { class: Decimal, fromJSON: (json) => new Decimal(json) },
  PrismaDecimal: { class: PrismaDecimal, fromJSON: (json) => new PrismaDecimal(json) },
  DateTime: {
    class: DateTime,
    is: DateTime.isDateTime,
    toJSON: (time) => ({ at: time.toISO(), zone: time.zoneName, locale: time.locale }),
    fromJSON: ({ at, zone, locale }) => DateTime.fromISO(at, { zone, locale }),
  },
  ...temporalClasses(),
};

const row = () => ({
  tax: new PrismaDecimal("0.20"),
  due: DateTime.fromISO("2030-01-31T20:30", { zone: "America/New_York" }),
  at: Temporal.ZonedDateTime.from("2030-01-31T20:30[America/New_York]"),
  day: Temporal.PlainDate.from("2030-01-31"),
});

function duplicate(): never {
  const meta = { modelName: "Order", driverAdapterError: new Error("duplicate"), total: new PrismaDecimal("7.5") };
  throw new PrismaClientKnownRequestError("taken", { code: "P2002", clientVersion: "7", meta });
}

const define = (q) =>
  q.tasks.define(
    "order",
    async (price, task) => {
      const { tax, due, at, day } = await task.step("row", row);
      const error = await task.step("insert", duplicate, { attempts: 1 }).catch((thrown) => thrown);
      await task.sleep("replay", 60_000);
      assert.ok(error instanceof PrismaClientKnownRequestError && error.meta.total instanceof PrismaDecimal);
      const times = [due.plus({ months: 6 }).toISO(), at.add({ months: 6 }).offset, day.add({ days: 1 }).month];
      return { total: price.plus(tax.toString()), times, model: error.meta.modelName };
    },
    { errors: { PrismaClientKnownRequestError } },
  );

const RESULT = { total: new Decimal("1.3"), times: ["2030-07-31T20:30:00.000-04:00", "-04:00", 2], model: "Order" };

test("instances of decimal.js, Prisma, Luxon and Temporal survive a replay, also from an exported history", async () => {
  await using cluster = await testCluster({ members: 1 });
  const type = define(await cluster.connect({ classes }));
  type.start();
  const task = await type.submit(new Decimal("1.10"));
  await cluster.advance(10_000);
  const history = await exportHistory(task);
  await cluster.advance(60_000);
  assert.deepEqual(await task.result(), RESULT);
  assert.equal((await replayWorkflow(define, history, { classes })).verdict, "same");
  assert.match(JSON.stringify(await replayWorkflow(define, history)), /"failed".*Decimal/);
});

test("a date from Luxon's CommonJS copy keeps its class and its locale", async () => {
  const { DateTime: Required } = createRequire(import.meta.url)("luxon");
  assert.notEqual(Required, DateTime);
  await using cluster = await testCluster({ members: 1 });
  const type = (await cluster.connect({ classes })).tasks.define("print", (time) => time.toLocaleString());
  type.start();
  assert.equal(await type.run(Required.fromISO("2030-03-30", { locale: "de" })), "30.3.2030");
});

test("they survive every crash of checkWorkflow", async () => {
  const { outcome } = await checkWorkflow(define, { input: new Decimal("1.10"), classes });
  assert.deepEqual(outcome, { state: "done", result: RESULT });
});
