/** Tests messages that start a task or are never received, and the retry of a child whose parent has moved on. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PATHS } from "../../src/work/tasks/format/steps/step-format.ts";
import { addClient } from "../jobs/program.ts";
import { setUp } from "./fixture.ts";
import { onWrite, puts } from "./store-faults.ts";

function warningsOf(t, code: string): () => string {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  return () => mock.calls.flatMap(({ arguments: [text, options] }) => (options.code === code ? [text] : [])).join("\n");
}

test("message paths keep their order beyond four digits", () => {
  const numbers = [0, 0xffff, 0x10000, 2 ** 40];
  assert.deepEqual(
    numbers
      .map((n) => PATHS.message("m", n))
      .sort()
      .map(PATHS.numberOf),
    numbers,
  );
});

test("concurrent senders start one task, which receives each message", async () => {
  const { world, q, run, assertClean } = setUp();
  const type = q.tasks.define(
    "cart",
    async (input: number, task) => input + (await task.receive<number>("add")) + (await task.receive<number>("add")),
  );
  const send = (n) =>
    addClient(world)
      .q.tasks.type("cart")
      .handle("c")
      .send("add", n, { id: `m${n}`, start: { input: 10 } });
  const sent = await run(Promise.all([1, 1, 2].map(send)));
  assert.equal(sent.filter(({ duplicate }) => duplicate).length, 1);
  type.start();
  assert.equal(await run(type.handle("c").result()), 13);
  await assert.rejects(run(send(3)), { code: "TASK_FINISHED" });
  await assertClean("cart");
});

for (const name of ["plain", "steps", "cancelled"]) {
  test(`a message that arrives just before the finish is reported: ${name}`, async (t) => {
    const warnings = warningsOf(t, "QUORATE_MESSAGE_NOT_RECEIVED");
    const { world, q, store, run, assertClean } = setUp();
    const type = q.tasks.define(name, async (_, task) => {
      if (name !== "plain") await task.sleep("nap", name === "steps" ? 10 : 60_000);
    });
    const handle = await run(type.submit(null));
    const other = addClient(world).q.tasks.type(name).handle(handle.id);
    let sending;
    onWrite(store, (writes) => {
      const isFinish = puts(
        writes.filter(({ lease }) => lease),
        /\/\/t\//,
      );
      return isFinish ? (sending ??= other.send("note", 1, { id: "late" })) : undefined;
    });
    type.start();
    await world.advance(2_000);
    if (name === "cancelled") await run(handle.cancel());
    await assertClean(name);
    assert.partialDeepStrictEqual(await run(handle.status({ details: true })), {
      state: name === "cancelled" ? name : "done",
      pendingMessages: [{ name: "note", id: "late" }],
    });
    assert.match(warnings(), /"note" with ID "late"/);
  });
}

test("a task that is cancelled before it starts lists its messages", async () => {
  const { q, run, assertClean } = setUp();
  const handle = await run(q.tasks.type("unserved").submit(null));
  await run(handle.send("m", 1, { id: "first" }));
  await run(handle.cancel());
  assert.equal((await run(handle.status({ details: true }))).pendingMessages[0].id, "first");
  await assertClean("unserved");
});
