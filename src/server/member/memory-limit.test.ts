import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { cgroupMemoryLimit } from "../../shared/node/memory-limit.ts";
import { defaultTuning } from "./member-tuning.ts";
import { fitDataLimits, memoryWarning, withinMemory } from "./memory-budget.ts";

const MIB = 1024 ** 2;
const NONE = Number.POSITIVE_INFINITY;

for (const [name, cgroup, files, expected] of [
  ["v2 container", "0::/", { "memory.max": 5000 }, 5000],
  ["v2 slice", "0::/a/b:c", { "a/memory.max": 4000, "a/b:c/memory.max": "max" }, 4000],
  ["v2 memory.high", "0::/a", { "a/memory.max": 4000, "a/memory.high": 3000 }, 3000],
  ["v2 unlimited", "0::/a", { "a/memory.max": "max" }, NONE],
  ["v1 host", "5:cpu:/b\n4:memory:/a\n0::/", { "memory/a/memory.limit_in_bytes": 2000 }, 2000],
  ["v1 container", "4:memory:/docker/1f", { "memory/memory.limit_in_bytes": 1000 }, 1000],
  ["v1 unlimited", "4:memory:/", { "memory/memory.limit_in_bytes": "9223372036854771712" }, NONE],
  ["no cgroups", "", {}, NONE],
] as const) {
  test(`memory limit: ${name}`, (t) => {
    const root = mkdtempSync(join(tmpdir(), "quorate-cgroup-"));
    t.after(() => rmSync(root, { recursive: true }));
    const write = (path: string, content: unknown): void => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), `${String(content)}\n`);
    };
    write("proc/self/cgroup", cgroup);
    for (const [path, content] of Object.entries(files)) write(`sys/fs/cgroup/${path}`, content);
    assert.equal(cgroupMemoryLimit(root), expected);
  });
}

test("a memory limit lowers buffer sizes but never raises them, and leaves enough space for the largest request", () => {
  assert.deepEqual(withinMemory(defaultTuning, NONE), defaultTuning);
  const small = withinMemory({ snapshotLogBytes: MIB }, 256 * MIB);
  assert.deepEqual([small.snapshotLogBytes, small.maxPendingBytes], [MIB, 16 * MIB]);
  assert.equal(withinMemory({}, 256 * MIB, 20 * MIB).maxPendingBytes, 80 * MIB);
});

test("the memory warning suggests a quota and a history budget that fit within the memory limit", () => {
  assert.equal(memoryWarning({ historyBudgetBytes: 0 }, NONE), null);
  assert.match(memoryWarning({ historyBudgetBytes: 0 }, 2 ** 40) ?? "", /unbounded/);
  assert.match(memoryWarning({}, 128 * MIB) ?? "", /raise the limit$/);
  const warning = memoryWarning({}, 512 * MIB) ?? "";
  assert.match(warning, /limit is 512 MiB.*7104 MiB/);
  const [quotaBackendBytes = 0, historyBudgetBytes = 0] = warning.match(/(?<==)\d+/g)?.map(Number) ?? [];
  assert.equal(memoryWarning({ quotaBackendBytes, historyBudgetBytes }, 512 * MIB), null);
});

test("default limits shrink to fit the heap and the container, and configured limits are unchanged", () => {
  const defaults = { quotaBackendBytes: 2048 * MIB, historyBudgetBytes: 256 * MIB };
  assert.deepEqual(fitDataLimits({}, { total: NONE, heap: 4096 * MIB }), defaults);
  const inHeap = fitDataLimits({ quotaBackendBytes: 0 }, { total: NONE, heap: 272 * MIB });
  assert.deepEqual(inHeap, { quotaBackendBytes: 128 * MIB, historyBudgetBytes: 32 * MIB });
  assert.equal(memoryWarning(fitDataLimits({}, { total: 512 * MIB, heap: 4096 * MIB }), 512 * MIB), null);
  assert.ok(fitDataLimits({}, { total: 64 * MIB, heap: 8 * MIB }).quotaBackendBytes >= 4 * MIB);
  const given = { quotaBackendBytes: 2 ** 32, historyBudgetBytes: 0 };
  assert.deepEqual(fitDataLimits(given, { total: 64 * MIB, heap: 32 * MIB }), given);
});
