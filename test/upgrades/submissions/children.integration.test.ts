/** The steps that a child and a member share with other submissions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CURRENT } from "../releases.ts";
import { loadVersion, record } from "./recorder.ts";

const library = await loadVersion(CURRENT);

test("a child marks its type as encrypted, although that has no worker yet", async () => {
  const codec = library.encrypted({ keys: [{ id: "a", secret: new Uint8Array(32).fill(7) }] });
  const { outcomes } = await record(library, async ({ producer, worker, see }) => {
    const charge = worker.tasks.type("charge", { codec });
    const order = worker.tasks.define("order", async (_, task) => (await task.spawn("charge", charge, "4242")).id);
    order.start();
    await order.run(null);
    await see(producer.tasks.type("charge").submit("5555"));
  });
  assert.match(outcomes[0], /^ENCRYPTION_KEY_MISSING /);
});

test("each batch of members has a span in its parent's trace, and its members run under it", async () => {
  const program = async ({ worker }) => {
    const row = worker.tasks.define("row", (input) => input);
    const file = worker.tasks.define("file", async (_, task) => {
      const group = task.group("rows", row);
      for (const inputs of [[1, 2, 3], [4]]) await group.add("page", () => inputs.map((input) => ({ input })));
      await group.settled();
    });
    for (const type of [row, file]) type.start();
    await file.run(null);
  };
  const { spans } = await record(library, program, { isTraced: true });
  const batches = spans.filter((span) => span.startsWith("submit row"));
  assert.deepEqual(
    batches.map((span) => /message_count":(\d+)/.exec(span)[1]),
    ["3", "1"],
  );
  for (const span of batches) assert.match(span, /^submit row in (process file|step page) /);
  const runs = batches.map((span) =>
    spans.filter((each) => each.startsWith(`process row in submit row #${spans.indexOf(span)} `)),
  );
  assert.deepEqual(
    runs.map(({ length }) => length),
    [3, 1],
  );
});
