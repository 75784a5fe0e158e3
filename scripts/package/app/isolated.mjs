// Runs modules of each format in child processes, from the ES module build and from the CommonJS build.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";

const require = createRequire(import.meta.url);
const commonJs = join(dirname(require.resolve("quorate/package.json")), "dist/cjs");
const directory = mkdtempSync(resolve("isolated-"));
const modules = {
  "a.mjs": "export default (n) => { while (n === 0); return 2 * n; };",
  "b.cjs": "exports.default = (n) => n === 0 ? process.exit(1) : 2 * n;",
  ...(process.features.typescript && { "c.mts": "export default (n: number) => n === 0 ? process.exit(1) : 2 * n;" }),
};
for (const [{ start }, { isolated }] of [
  [await import("quorate"), await import("quorate/isolated")],
  [require(join(commonJs, "index.js")), require(join(commonJs, "integrations/isolated/index.js"))],
]) {
  const q = await start({ dataDir: join(directory, "data") });
  for (const [name, source] of Object.entries(modules)) {
    writeFileSync(join(directory, name), source);
    const handler = isolated(join(directory, name), { killAfterMs: 0 });
    await handler.ready();
    const [healthy, bad] = [{}, { runMs: 200, attempts: 1 }].map((options, at) =>
      q.tasks.define(name + at, handler, options),
    );
    for (const type of [healthy, bad]) type.start().on("failed", () => undefined);
    assert.equal(await (await healthy.submit(21)).result(), 42);
    await assert.rejects((await bad.submit(0)).result(), { code: "TASK_FAILED" });
  }
  await q.close();
}
rmSync(directory, { recursive: true });
console.log("done");
