import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { totalmem } from "node:os";
import { test } from "node:test";
import { promisify } from "node:util";

const MIB = 1024 ** 2;
const BASE_BYTES = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
const percentOf = (mib: number): string => ((100 * (mib + 0.5) * MIB) / BASE_BYTES).toFixed(6);
const FLAG = "--max-old-space-size-percentage";
const MODULE = JSON.stringify(import.meta.resolve("./memory-limit.ts"));
/** Prints V8's limit for both generations, and the old generation's limit in the main thread and in a member's thread. */
const PROGRAM = `import(${MODULE}).then(({ memoryLimits, nodeFlags }) => {
  const code = 'import(${MODULE}).then((m) => worker.parentPort.postMessage(m.memoryLimits(worker.workerData).heap))';
  new worker_threads.Worker('const worker = require("node:worker_threads");' + code, { eval: true, execArgv: [], workerData: nodeFlags() })
    .on("message", (heap) => console.log(JSON.stringify([v8.getHeapStatistics().heap_size_limit, memoryLimits().heap, heap])));
})`;

for (const [name, options, args] of [
  ["in NODE_OPTIONS", `${FLAG}=${percentOf(100)}`, []],
  ["quoted", `${FLAG}="${percentOf(100)}"`, []],
  ["as two arguments", "", [FLAG, percentOf(100)]],
  ["with underscores", "", [`--max_old_space_size_percentage=${percentOf(100)}`]],
  ["after another percentage", `${FLAG}=${percentOf(200)}`, [`${FLAG}=${percentOf(100)}`]],
  ["before a larger size", `${FLAG}=${percentOf(100)}`, ["--max-old-space-size=200"]],
  ["after a smaller size", "--max-old-space-size=64", [`${FLAG}=${percentOf(100)}`]],
] as const) {
  test(`a percentage ${name} sets the heap limit`, async () => {
    const { stdout } = await promisify(execFile)(
      process.execPath,
      ["--max-semi-space-size=8", ...args, "-e", PROGRAM],
      {
        env: { NODE_OPTIONS: options },
      },
    );
    // The young generation is three semi-spaces.
    assert.deepEqual(JSON.parse(stdout), [124 * MIB, 100 * MIB, 100 * MIB]);
  });
}
