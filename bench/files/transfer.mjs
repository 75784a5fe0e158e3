/**
 * Uploads or downloads one file and prints the peak RSS in MiB. This script is JavaScript and imports the built
 * package, because loading TypeScript sources would add memory that a user's process does not use.
 */
import assert from "node:assert/strict";
import { createReadStream, readFileSync } from "node:fs";

const built = (entry) => import(`../../dist/${entry}.js`);
const { connect } = await built("index");
const storages = await built("backends/files/index");

const { action, url, name, recipe, source, size } = JSON.parse(process.argv[2]);
const [factory, ...args] = recipe;
const q = await connect(url, { connectTimeoutMs: 60_000 });
const files = q.files(name, { storage: storages[factory](...args) });
let bytes = 0;
if (action === "put") bytes = (await files.put("large", createReadStream(source))).size;
else for await (const chunk of (await files.get("large")).stream()) bytes += chunk.length;
assert.equal(bytes, size);
await q.close();
// Reads the peak RSS from /proc, because resourceUsage().maxRSS would include the parent's memory at the time of the
// fork.
console.log(/VmHWM:\s*(\d+)/.exec(readFileSync("/proc/self/status", "utf8"))[1] / 1024);
