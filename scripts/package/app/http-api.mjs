// Runs a task through the HTTP API of the ES module build and of the CommonJS build.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";

const require = createRequire(import.meta.url);
const dist = join(dirname(require.resolve("quorate/package.json")), "dist");
const token = "a-token-for-the-check";
const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
for (const [{ start }, { taskApi }] of [
  [await import("quorate"), await import("quorate/http")],
  [require(join(dist, "cjs/index.js")), require(join(dist, "cjs/integrations/http/index.js"))],
]) {
  const dataDir = mkdtempSync(resolve("http-api-"));
  const q = await start({ dataDir });
  const double = q.tasks.define("double", (n) => 2 * n);
  double.start();
  const api = taskApi({ types: [double], authorize: token });
  const call = (path, init) => api.fetch(new Request(`http://localhost${path}`, { headers, ...init }));
  assert.equal((await call("/tasks/double/a", { method: "PUT", body: '{"input":21}' })).status, 201);
  assert.equal((await (await call("/tasks/double/a?waitMs=50000")).json()).result, 42);
  assert.match(await (await call("/tasks/double/a/streams/s")).text(), /event: end/);
  assert.deepEqual(await (await call("/openapi.json")).json(), require(join(dist, "openapi.json")));
  await api.close();
  await q.close();
  rmSync(dataDir, { recursive: true });
}
console.log("done");
