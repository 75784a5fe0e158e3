/** A worker warns when a task escapes `perKey` for lack of a key, and still runs it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { addClient } from "./program.ts";
import { setUpHandler } from "./steps/handler-fixture.ts";

const keyless = (warnings) => warnings().filter((warning) => warning.startsWith("QUORATE_TASK_WITHOUT_KEY"));

const CASES = [
  [{ concurrency: 1 }, {}, 1],
  [{ rate: { limit: 5, windowMs: 1_000 } }, {}, 1],
  [{ concurrency: 1 }, { unique: { key: "acme", until: "finished" } }, 1],
  [{ concurrency: 1 }, { key: "acme" }, 0],
  [{ fair: true }, {}, 0],
  [{}, {}, 0],
] as const;

for (const [perKey, options, count] of CASES) {
  test(`perKey ${JSON.stringify(perKey)} and two tasks with ${JSON.stringify(options)}: ${count} warnings`, async () => {
    const { q, run, world, name, warnings } = setUpHandler();
    q.tasks.type(name, { perKey }).work(() => "done");
    const producer = addClient(world).q.tasks.type(name);
    for (const id of ["a", "b"]) {
      const task = await run(producer.submit(null, { id, ...options }));
      assert.equal(await run(task.result()), "done");
    }
    assert.equal(keyless(warnings).length, count);
    for (const warning of keyless(warnings)) assert.match(warning, new RegExp(`"${name}".*"a" has no key.*perType`));
  });
}

test("a child of the same type needs no key", async () => {
  const { q, run, name, warnings } = setUpHandler();
  const type = q.tasks.type(name, { perKey: { concurrency: 1, holdWhileWaiting: true } });
  type.work((isChild, task) => (isChild ? "done" : task.call("child", type, true)));
  const parent = await run(type.submit(false, { key: "acme" }));
  assert.equal(await run(parent.result()), "done");
  assert.deepEqual(keyless(warnings), []);
});
