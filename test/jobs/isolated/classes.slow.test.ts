/** Registered classes, lost getters and the data of errors, between a worker and its child. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { Box, classes, Money, Payment } from "../values/classes.ts";
import { q, serve, until, writeModule } from "./fixture.ts";

// Clients on one store share their classes.
new Quorate(q.store, { classes });

const CLASSES = JSON.stringify(new URL("../values/classes.ts", import.meta.url));
const moduleOf = (handler) =>
  writeModule(
    `import { Box, Money, Payment } from ${CLASSES}; export { classes } from ${CLASSES}; export default ${handler};`,
  );

test("instances reach a child in its input and state, and return in its checkpoint and result", async (t) => {
  const handler = isolated(
    moduleOf(`async ({ content }, task) => {
      if (task.state !== null) return new Map([["sum", new Box(new Money(content.cents + task.state.fee.cents))]]);
      await task.checkpoint({ fee: new Money(2) });
      throw new Error("once");
    }`),
  );
  const result = await serve(t, handler, { attempts: 2 }).run(new Box(new Money(5)));
  assert.equal(result.get("sum").content.cents, 7n);
});

test("a step's error keeps instances, decimals and inner errors, and a result its lost getters and time zone", async (t) => {
  const child = isolated(
    moduleOf(`(input) => {
      class Zoned extends Date { toJSON() { return "noon in Paris"; } }
      if (input.status) return { input, own: new Payment(2), at: new Zoned(0), error: new Error("", { cause: 3 }) };
      const meta = { inner: new Error("inner"), price: Object.create({ toJSON: () => "1.10" }) };
      throw Object.assign(new Error("no"), { fee: input.fee, meta });
    }`),
    { kind: "step" },
  );
  const { run } = serve(t, async (input, task) => {
    const { fee, meta } = await task.step("a", (step) => child({ fee: new Money(5) }, step)).catch((error) => error);
    return [await task.step("b", (step) => child(input, step)), fee.cents, meta.inner.message, meta.price];
  });
  const [{ input, own, at, error }, ...parts] = await run(new Payment(1));
  assert.deepEqual([input, own, at, error.cause], [{ status: 1 }, { status: 2 }, "noon in Paris", 3]);
  assert.deepEqual(parts, [5n, "inner", "1.10"]);
  for (const payment of [input, own]) assert.throws(() => payment.declined, { code: "RESULT_NOT_STORED" });
});

test("a module that does not export the classes gets no task, because it would return their JSON", async (t) => {
  const warnings = captureWarnings(t);
  const { type, failures } = serve(t, isolated(writeModule('export const classes = ["cat"]; export default () => 1;')));
  const task = await type.submit(null);
  await until("it is postponed", async () =>
    assert.equal((await task.status()).postponed?.code, "CLASS_NOT_REGISTERED"),
  );
  assert.match(warnings.join(), /lacks the client's class .*under the name classes/);
  assert.deepEqual(failures, []);
});
