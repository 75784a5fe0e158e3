/** Opens one site, runs the job in its argument, and sends the result to the parent. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { type Copied, type Job, randomText, type Settings, type WriteRates } from "./job.ts";
import { openPouchDb } from "./pouchdb.ts";
import { openQuorate } from "./quorate.ts";

const FILL_BATCH = 1_000;
const CALLERS = 32;
const WARM_UP_WRITES = 2_000;
const WRITES_OF_ONE = 1_000;
const WRITES_OF_MANY = 4_000;
const HEAP_SAMPLE_MS = 100;

const job = JSON.parse(process.argv[2] ?? "") as Job & Settings;
process.on("disconnect", () => process.exit());
const site = job.library === "quorate" ? await openQuorate(job) : await openPouchDb(job);

const keyOf = (kind: string, n: number): string => `${kind}-${String(n).padStart(7, "0")}`;

async function fill(records: number): Promise<null> {
  for (let first = 0; first < records; first += FILL_BATCH) {
    const length = Math.min(FILL_BATCH, records - first);
    await site.putAll(Array.from({ length }, (_, n) => [keyOf("item", first + n), randomText(job.valueBytes)]));
  }
  assert.equal(await site.count(), records, "the number of records that were written");
  return null;
}

/** Each write creates a key. */
async function write(): Promise<WriteRates> {
  const kind = randomText(6).replaceAll(/\W/g, "x");
  let written = 0;
  const rateOf = async (writes: number, callers: number): Promise<number> => {
    const values = Array.from({ length: writes }, () => randomText(job.valueBytes));
    const caller = async (): Promise<void> => {
      for (let value = values.pop(); value !== undefined; value = values.pop()) {
        await site.put(keyOf(kind, written++), value);
      }
    };
    const startedAt = performance.now();
    await Promise.all(Array.from({ length: callers }, caller));
    return (1_000 * writes) / (performance.now() - startedAt);
  };
  await rateOf(WARM_UP_WRITES, CALLERS);
  return { one: await rateOf(WRITES_OF_ONE, 1), many: await rateOf(WRITES_OF_MANY, CALLERS) };
}

/** `resourceUsage().maxRSS` would include the memory that the parent had when it forked this process. */
function statusMib(field: "VmRSS" | "VmHWM"): number {
  return Number(new RegExp(`^${field}:\\s*(\\d+)`, "m").exec(readFileSync("/proc/self/status", "utf8"))?.[1]) / 1_024;
}

function liveHeapMib(): number {
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return (heapUsed + external) / 2 ** 20;
}

async function copy(work: () => Promise<unknown>, records: number, samplesHeap = false): Promise<Copied> {
  const heapMib = [samplesHeap ? liveHeapMib() : 0];
  const sampler = samplesHeap ? setInterval(() => heapMib.push(liveHeapMib()), HEAP_SAMPLE_MS) : undefined;
  const [rssBeforeMib, startedAt] = [statusMib("VmRSS"), performance.now()];
  await work();
  const [ms, peakRssMib] = [performance.now() - startedAt, statusMib("VmHWM")];
  clearInterval(sampler);
  assert.equal(await site.count(), records, "the number of records at the site");
  const heap = { heapBeforeMib: heapMib[0] ?? 0, peakHeapMib: Math.max(...heapMib) };
  return { ms, perSecond: (1_000 * records) / ms, rssBeforeMib, peakRssMib, ...heap };
}

function run(): Promise<Copied | WriteRates | null> {
  if (job.action === "fill") return fill(job.records);
  if (job.action === "write") return write();
  const { action, hub, records, samplesHeap } = job;
  return copy(() => (action === "sync" ? site.sync(hub) : site.catchUp(hub)), records, samplesHeap);
}

const result = await run();
await site.close();
process.send?.(result, () => process.exit());
