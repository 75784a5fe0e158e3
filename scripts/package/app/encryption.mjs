// Uses the codec of each build with the ES module build, as `quorate worker` does with a CommonJS handler file.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import { start } from "quorate";
import * as esm from "quorate/encryption";

const require = createRequire(import.meta.url);
const cjs = require(
  join(dirname(require.resolve("quorate/package.json")), "dist/cjs/integrations/encryption/index.js"),
);
const dataDir = mkdtempSync(resolve("encryption-"));
const q = await start({ dataDir });
for (const [id, { encrypted, keyUsage }] of Object.entries({ esm, cjs })) {
  const codec = encrypted({ keys: [{ id, secret: randomBytes(32) }] });
  const type = q.tasks.define(id, (n) => 2 * n, { codec });
  type.start();
  assert.equal(await (await type.submit(21)).result(), 42);
  await q.queue(id, { codec }).send(1);
  await assert.rejects(q.queue(id).send("plain"), { code: "ENCRYPTION_KEY_MISSING" });
  assert.deepEqual((await keyUsage(q)).find((key) => key.id === id).foundIn, [`queue/${id}`, `task/${id}`]);
}
await q.close();
rmSync(dataDir, { recursive: true });
console.log("done");
