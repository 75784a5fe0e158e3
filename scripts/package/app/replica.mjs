// Merges two embedded sites, one through each build of `quorate/replica`.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import { start } from "quorate";
import * as esm from "quorate/replica";

const require = createRequire(import.meta.url);
const cjs = require(join(dirname(require.resolve("quorate/package.json")), "dist/cjs/integrations/merging/index.js"));
const folder = mkdtempSync(resolve("replica-"));
const [a, b] = await Promise.all(["a", "b"].map((name) => start({ dataDir: join(folder, name) })));
const sites = [esm.replica(a, "retail"), cjs.replica(b, "retail")];
for (const [at, site] of sites.entries()) {
  await site.map("prices").put("tea", String(at));
  await site.counter("sold").add(2);
}
const link = sites[0].sync(b);
await link.caughtUp();
await link.close();
for (const site of sites) {
  assert.deepEqual((await site.map("prices").get("tea")).values, ["0", "1"]);
  assert.equal(await site.counter("sold").get(), 4n);
}
await Promise.all([a.close(), b.close()]);
rmSync(folder, { recursive: true });
console.log("done");
