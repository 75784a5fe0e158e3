import assert from "node:assert/strict";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { serve, writeModule } from "./fixture.ts";

test("a step in a child process returns a result that exceeds one request", async (t) => {
  const render = isolated(writeModule('export default (count) => "0123456789é".repeat(count);'), { kind: "step" });
  const { run } = serve(t, async (input, task) => {
    if (typeof input === "string") return input === "0123456789é".repeat(1_000_000);
    const text = await task.step("render", (step) => render(input, step));
    await task.sleep("pause", 100);
    return await task.continueWith(text);
  });
  assert.equal(await run(1_000_000), true);
});
