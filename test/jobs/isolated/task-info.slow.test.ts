/** `task.info()` in a child process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { mockTask } from "../../../src/testkit/mock-contexts.ts";
import { serve, writeModule } from "./fixture.ts";

test("a child gets the info of its task, even if the application has its own member of that name", async (t) => {
  const child = isolated(writeModule("export default (_, { info }) => info();"));
  const { type } = serve(t, (input, task) => child(input, Object.assign(task, { info: assert.fail })));
  const handle = await type.submit(null, { key: "k", labels: { a: "b" }, priority: 1 });
  const info = await handle.result();
  const { submittedAt } = await handle.status({ details: true });
  assert.deepEqual(info, { key: "k", labels: { a: "b" }, priority: 1, submittedAt, maxAttempts: 1 });
  assert.deepEqual(await child(null, mockTask({ info: () => info })), info);
});
