import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { serve, until, writeModule } from "./fixture.ts";

test("a worker whose module does not load says why, leaves the backlog alone, and recovers", async (t) => {
  const path = writeModule('import "./missing.mjs";');
  await using handler = isolated(path);
  const tried = new Set();
  const { type, failures } = serve(t, (input, task) => tried.add(input) && handler(input, task));
  const handles = await type.submitAll(Array.from({ length: 50 }, (_, input) => ({ input })));
  await until("the status has the cause", async () => {
    const { postponed } = await handles.at(-1).status();
    assert.equal(postponed.code, "MODULE_NOT_LOADED");
    assert.match(postponed.message, /missing\.mjs/);
  });
  assert.ok(tried.size < 25, `${tried.size} tasks were tried`);
  writeFileSync(path, "export default (_, task) => task.attempt;");
  assert.deepEqual([await Promise.all(handles.map((handle) => handle.result())), failures], [Array(50).fill(1), []]);
});
