/**
 * Fills or drains a backlog and prints the peak RSS in MiB. This script is JavaScript and imports the built package,
 * because loading TypeScript sources would add memory that a user's process does not use.
 */
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

const CONCURRENT_BATCHES = 4;
const STALL_MS = 5_000;

const { name, kind, url, action, messages, bodyBytes, batch, partitions, prefetch } = JSON.parse(process.argv[2]);
const { connect, bytes: codec } = await import(`../../dist/backends/${name}/index.js`);
const client = await connect(url, { connectTimeoutMs: 60_000 });
const isQueue = kind === "queue";
const backlog = isQueue ? client.queue("backlog", { codec }) : client.topic("backlog", { codec, partitions });
const body = Buffer.alloc(bodyBytes, "x");
let left = messages;

async function send() {
  while (left > 0) {
    const values = Array.from({ length: Math.min(batch, left) }, () => body);
    left -= values.length;
    await (isQueue ? backlog.sendAll(values) : backlog.publishAll(values));
  }
}

async function drain() {
  // The handler stalls at first, so that a client without backpressure would buffer the backlog.
  const stall = delay(STALL_MS);
  const drained = Promise.withResolvers();
  const handle = async () => {
    await stall;
    if (--left === 0) drained.resolve();
  };
  const processor = (isQueue ? backlog : backlog.group(`workers-${process.pid}`)).process(handle, { prefetch });
  await drained.promise;
  await processor[Symbol.asyncDispose]();
}

await (action === "send" ? Promise.all(Array.from({ length: CONCURRENT_BATCHES }, send)) : drain());
await client.close();
// Reads the peak RSS from /proc, because resourceUsage().maxRSS would include the parent's memory at the time of the
// fork.
console.log(/VmHWM:\s*(\d+)/.exec(readFileSync("/proc/self/status", "utf8"))[1] / 1024);
