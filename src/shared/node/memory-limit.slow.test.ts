import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

const HEAP_MIB = 192;
const MODULE = JSON.stringify(import.meta.resolve("./memory-limit.ts"));

/** Returns whether memory is spare before and after `statements`, in a process with a small heap. */
async function spareAround(statements: string): Promise<unknown> {
  const program = `import(${MODULE}).then(({ hasSpareMemory }) => {
    const before = hasSpareMemory();
    ${statements}
    console.log(JSON.stringify([before, hasSpareMemory()]));
  })`;
  const args = [`--max-old-space-size=${HEAP_MIB}`, "-e", program];
  return JSON.parse((await promisify(execFile)(process.execPath, args, { env: {} })).stdout);
}

test("memory is not spare once Blobs, which V8 does not count, exceed the heap's limit", async () => {
  const fill = `const part = Buffer.alloc(1 << 20, 1);
    globalThis.blobs = Array.from({ length: ${HEAP_MIB} }, () => new Blob([part]));`;
  assert.deepEqual(await spareAround(fill), [true, false]);
});

test("memory is not spare if the RSS cannot be read", async () => {
  const fail = 'process.memoryUsage.rss = () => { throw new Error("EMFILE"); };';
  assert.deepEqual(await spareAround(fail), [true, false]);
});
