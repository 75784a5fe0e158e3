/** The reports of a handler that never yields. */
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { newPath, serve, until, writeModule } from "./fixture.ts";

const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const MODULE = writeModule(`import fs from "node:fs";
  export default ({ file, method }, task) => {
    fs.writeFileSync(file, "");
    if (method === "heartbeat") task.log("x".repeat(2 ** 22)); // more than a pipe holds
    for (let row = 0; !fs.existsSync(file + ".open"); row++) {
      task[method](row);
      (${String(block)})(1);
    }
    return "imported";
  };`);
const handler = isolated(MODULE);

test("heartbeats arrive after a busy worker has let the pipe fill", async (t) => {
  await handler.ready();
  const [file, heartbeat] = [newPath(), t.mock.fn()];
  const task = { signal: t.signal, checkpoint() {}, log() {}, heartbeat };
  const result = handler({ file, method: "heartbeat" }, task);
  for (let left = 2_000; left > 0 && !existsSync(file); left--) block(10);
  block(100);
  await until("heartbeats", () => assert.ok(heartbeat.mock.callCount() > 10));
  writeFileSync(`${file}.open`, "");
  assert.equal(await result, "imported");
});

test("progress stays current beyond the limit of requests in flight", { timeout: 60_000 }, async (t) => {
  const file = newPath();
  const handle = await serve(t, handler).type.submit({ file, method: "progress" });
  for await (const row of handle.progress()) if (row > 1_000) break;
  writeFileSync(`${file}.open`, "");
  assert.equal(await handle.result(), "imported");
});
