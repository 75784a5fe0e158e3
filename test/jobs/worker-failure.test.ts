/** Tests that a background worker does not fail silently when it cannot continue. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

const PROGRAM = `
import { Quorate } from "./src/api/quorate.ts";
import { nodeClock } from "./src/shared/node/clock.ts";
import { nodeRandom } from "./src/shared/node/random.ts";
import { MemoryServer } from "./src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "./src/client/connection/testing/memory-store.ts";

const q = new Quorate(new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() }));
// Keep the process alive, as a running server would.
setInterval(() => undefined, 1_000);
await q.queue("mail").send("hello");
q.queue("mail", { partitions: 2 }).process(async () => undefined);
`;

test("a process that does not handle a worker's fatal error exits with that error", () => {
  const cwd = new URL("../..", import.meta.url);
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "--eval", PROGRAM], {
    cwd,
    encoding: "utf8",
    timeout: 120_000,
  });
  assert.equal(status, 1, stderr);
  assert.match(stderr, /queue "mail" has 16 partitions, not 2/);
});
