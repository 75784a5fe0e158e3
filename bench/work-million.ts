/**
 * Scale test with a million queued messages. Compares send and receive rates with those of a queue of ten thousand, and
 * reports memory usage, disk usage and a member's restart time.
 *
 *   npm run bench -- work-million [--messages 1000000] [--beside 10000] [--turn 3000] [--repeat 5] [--check]
 *
 * Each queue has its own three-member cluster. `--beside` is the depth of the small queue, and `--turn` is the number
 * of messages per run. Runs alternate between the clusters, so that background load affects both equally. `--check`
 * exits with code 1 if a rate on the large queue is more than 20% below that on the small one.
 */
import { parseArgs } from "node:util";
import { connect } from "../src/api/connect.ts";
import { byteStringOf } from "../src/client/kv/codec.ts";
import { OrderedIds } from "../src/client/kv/ordered-ids.ts";
import { putOp } from "../src/client/kv/requests.ts";
import * as library from "../src/index.ts";
import { encodeStored } from "../src/work/queue/store/envelope.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { metric } from "../test/support/metrics.ts";
import { parseIntegerOption } from "./command-line.ts";
import { cpuMs } from "./cpu-time.ts";
import { diskBytes } from "./disk-bytes.ts";
import { describeEnvironment } from "./environment.ts";
import { median } from "./median.ts";
import { formatNumber, table } from "./table.ts";
import { queueSubject } from "./work/quorate-subjects.ts";
import { type Payload, type Sender, type Subject, TEXT } from "./work/subject.ts";

const QUEUE = "bench/million";
const BATCH = 500;
const SENDERS = 8;
/** The number of puts per transaction when filling the queue. */
const PUTS_PER_TXN = 100;
const CONCURRENCY = 32;
const MIN_RATIO = 0.8;
const RESTART_TIMEOUT_MS = 600_000;

const { values } = parseArgs({
  options: {
    messages: { type: "string", default: "1000000" },
    beside: { type: "string", default: "10000" },
    turn: { type: "string", default: "3000" },
    repeat: { type: "string", default: "5" },
    check: { type: "boolean", default: false },
  },
});
const messagesPerRun = parseIntegerOption("turn", values.turn, 2);
const depths = [
  parseIntegerOption("beside", values.beside, 2),
  parseIntegerOption("messages", values.messages, 2),
] as const;

interface FilledQueue {
  readonly depth: number;
  readonly cluster: ClusterUnderTest;
  readonly subject: Subject;
  readonly enqueued: number[];
  readonly dequeued: number[];
  /** The CPU time of all members per message sent and received, in microseconds, for each run. */
  readonly cpuUs: number[];
}

console.log(`${describeEnvironment()}\n`);
const filled: FilledQueue[] = [];
try {
  for (const depth of depths) await fill(depth);
  for (let repetition = 1; repetition <= parseIntegerOption("repeat", values.repeat, 2); repetition++) {
    for (const queue of filled) await measureRun(queue, repetition);
  }
  reportRates();
  await footprint();
  for (const queue of filled) await restart(queue);
} finally {
  for (const { cluster } of filled) await cluster.stop();
}

/**
 * Starts a cluster and fills its queue by writing the message keys directly, in transactions of plain puts.
 * `measureRun` measures real sends.
 */
async function fill(depth: number): Promise<void> {
  // Raise the quota to fit a million messages and their history.
  const cluster = await ClusterUnderTest.start({ target: "quorate", flags: ["--quota-backend-bytes=8589934592"] });
  const { endpoint } = await cluster.leader();
  filled.push({
    depth,
    cluster,
    subject: queueSubject(endpoint, library),
    enqueued: [],
    dequeued: [],
    cpuUs: [],
  });
  const { store, ...q } = await connectToQueue(endpoint);
  const { layout } = q.queue;
  const orderedIds = new OrderedIds(store);
  const startedAt = performance.now();
  let sent = 0;
  const put = async (): Promise<void> => {
    while (sent < depth) {
      const count = Math.min(PUTS_PER_TXN, depth - sent);
      const success = Array.from({ length: count }, (_, index) => {
        const n = sent + index;
        const [partition, priority] = [n % layout.partitions, 5];
        const payload = byteStringOf(JSON.stringify({ n, text: TEXT } satisfies Payload), "a payload");
        const value = encodeStored({ envelope: { l: partition, p: priority, at: Date.now() }, payload });
        return putOp(layout.message(partition, priority, orderedIds.next()), value);
      });
      sent += count;
      await store.txn({ compare: [], success, failure: [] }, { timeoutMs: 60_000 });
    }
  };
  await Promise.all(Array.from({ length: SENDERS }, put));
  console.error(`${formatNumber(depth)} put in ${((performance.now() - startedAt) / 1_000).toFixed(0)} s`);
  await q.close();
}

async function connectToQueue(endpoint: string) {
  const q = await connect(endpoint, { connectTimeoutMs: 60_000 });
  return { store: q.store, queue: q.queue(QUEUE), close: () => q.close() };
}

/** Sends `messagesPerRun` messages and receives the same number, so that the queue depth stays about constant. */
async function measureRun(
  { depth, cluster, subject, enqueued, dequeued, cpuUs }: FilledQueue,
  repetition: number,
): Promise<void> {
  const before = cpuMs(cluster.members);
  const sender = await subject.sender(QUEUE);
  const sent = await send([sender], messagesPerRun);
  await sender.close();
  const received = await receive(subject, messagesPerRun);
  enqueued.push(sent);
  dequeued.push(received);
  cpuUs.push((1_000 * (cpuMs(cluster.members) - before)) / messagesPerRun);
  console.error(
    `turn ${repetition}, ${formatNumber(depth)}: enqueue ${formatNumber(sent)}, dequeue ${formatNumber(received)} a second`,
  );
}

async function send(senders: readonly Sender[], count: number): Promise<number> {
  const payloads = Array.from({ length: BATCH }, (_, n): Payload => ({ n, text: TEXT }));
  let left = count;
  const startedAt = performance.now();
  await Promise.all(
    senders.map(async (sender) => {
      while (left > 0) {
        const batch = payloads.slice(0, Math.min(BATCH, left));
        left -= batch.length;
        await sender.sendAll(batch);
      }
    }),
  );
  return (1_000 * count) / (performance.now() - startedAt);
}

/** Receives `count` messages, and returns the rate per second between the first and the last. */
async function receive(subject: Subject, count: number): Promise<number> {
  const { promise: done, resolve } = Promise.withResolvers<void>();
  let startedAt = 0;
  let endedAt = 0;
  let seen = 0;
  const worker = await subject.worker(QUEUE, CONCURRENCY, async () => {
    seen += 1;
    if (seen === 1) startedAt = performance.now();
    if (seen !== count) return;
    endedAt = performance.now();
    resolve();
  });
  await done;
  await worker.close();
  return (1_000 * (count - 1)) / (endedAt - startedAt);
}

function reportRates(): void {
  const rows = filled.map(({ depth, enqueued, dequeued, cpuUs }) => [
    formatNumber(depth),
    formatNumber(median(enqueued)),
    formatNumber(median(dequeued)),
    formatNumber(median(cpuUs)),
  ]);
  console.log(`${table([["messages", "enqueue /s", "dequeue /s", "members' CPU, µs"], ...rows])}\n`);
  const [few, many] = filled as [FilledQueue, FilledQueue];
  checkTarget("enqueue", few.enqueued, many.enqueued);
  checkTarget("dequeue", few.dequeued, many.dequeued);
}

/**
 * Checks the large queue's rate against the small queue's. Uses the median ratio of back-to-back runs, because
 * background load varies less within a pair than between pairs.
 */
function checkTarget(description: string, few: readonly number[], many: readonly number[]): void {
  const ratio = median(many.map((rate, index) => rate / (few[index] ?? rate)));
  const met = ratio >= MIN_RATIO;
  const limit = formatNumber(depths[1]);
  console.log(`${met ? "met   " : "MISSED"}  ${description} with ${limit}: within 20 %; it is ${ratio.toFixed(2)}`);
  if (!met && values.check) process.exitCode = 1;
}

async function footprint(): Promise<void> {
  const rows: string[][] = [];
  for (const { depth, cluster } of filled) {
    for (const member of cluster.members) {
      rows.push([
        `${formatNumber(depth)}, ${member.name}`,
        mebibytes(member.residentBytes()),
        mebibytes(await metric(member, "nodejs_heap_size_used_bytes")),
        mebibytes(diskBytes(member.settings.dataDir)),
      ]);
    }
  }
  console.log(`\n${table([["MiB", "resident", "heap used", "disk"], ...rows])}\n`);
}

/**
 * Kills a follower and times its restart, until it serves a linearizable read. Then times a new consumer that receives
 * a message.
 */
async function restart({ depth, cluster, subject }: FilledQueue): Promise<void> {
  const [follower] = cluster.others(await cluster.leader());
  if (follower === undefined) throw new Error("there is no follower");
  await follower.end("SIGKILL");
  const started = performance.now();
  follower.start();
  await cluster.ready([follower], RESTART_TIMEOUT_MS);
  const seconds = ((performance.now() - started) / 1_000).toFixed(1);
  const first = performance.now();
  await receive(subject, 1);
  const ms = (performance.now() - first).toFixed(0);
  console.log(
    `${formatNumber(depth)}: a killed member serves again after ${seconds} s; a new consumer connects, receives one and closes in ${ms} ms`,
  );
}

function mebibytes(bytes: number): string {
  return formatNumber(bytes / 2 ** 20);
}
