/**
 * Measures messages per second on one RabbitMQ or Kafka server, compared with the bare client library at equal durability.
 * With `--memory`, measures the peak RSS of a process that sends a backlog and of one that drains it; this needs
 * `npm run build`.
 *
 *   npm run bench -- brokers [--only rabbitmq|kafka] [--rounds 5] [--check]
 *   npm run bench -- brokers --memory [--messages 1000000]
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { KAFKA, KafkaServer, KCAT } from "../test/backends/kafka/server.ts";
import { connectTo, type Kind } from "../test/backends/messages/fixture.ts";
import { RABBITMQ, RabbitServer } from "../test/backends/rabbitmq/server.ts";
import { missing, output, type Program } from "../test/support/programs.ts";
import { bareAmqp, bareKafka } from "./brokers/bare-clients.ts";
import {
  BATCH,
  BODY,
  consumeMany,
  PARTITIONS,
  PREFETCH,
  quorateSubject,
  type Subject,
  sendMany,
} from "./brokers/subject.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { median } from "./median.ts";
import { formatNumber, table } from "./table.ts";

const MIN_RATIO = 0.4;
const MAX_RSS_MIB = 200;
const BACKLOG = fileURLToPath(new URL("./brokers/backlog.mjs", import.meta.url));

interface Broker {
  readonly name: string;
  readonly kind: Kind;
  readonly programs: readonly Program[];
  readonly bare: (url: string) => Promise<Subject & AsyncDisposable>;
  /** Messages per run of the concurrent and batched workloads, chosen so that a run takes a fraction of a second. */
  readonly sizes: { readonly concurrent: number; readonly batched: number };
  start(): Promise<{ readonly url: string; remove(): Promise<void> }>;
}

const BROKERS: readonly Broker[] = [
  {
    name: "rabbitmq",
    kind: "queue",
    programs: [RABBITMQ],
    bare: bareAmqp,
    sizes: { concurrent: 4_000, batched: 6_000 },
    start: async () => {
      const server = await RabbitServer.start();
      return { url: server.url, remove: () => server[Symbol.asyncDispose]() };
    },
  },
  {
    name: "kafka",
    kind: "topic",
    programs: [KAFKA, KCAT],
    bare: bareKafka,
    sizes: { concurrent: 1_000, batched: 50_000 },
    start: () => KafkaServer.standalone(),
  },
];

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    rounds: { type: "string", default: "5" },
    memory: { type: "boolean" },
    messages: { type: "string", default: "1000000" },
    check: { type: "boolean" },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const messages = parseIntegerOption("messages", values.messages);
const chosen = BROKERS.filter(({ name }) => name === (values.only ?? name));
if (chosen.length === 0) exitWithUsageError(`--only is "${values.only}": use rabbitmq or kafka`);
if (values.memory && !existsSync(new URL("../dist/backends", import.meta.url)))
  exitWithUsageError("run npm run build first");
const missingProgram = chosen.flatMap(({ programs }) => programs.map(missing)).find(Boolean);
if (missingProgram) exitWithUsageError(missingProgram);

function moduleOf({ name }: Broker): string {
  return import.meta.resolve(`../src/backends/${name}/index.ts`);
}

function verdict(met: boolean): string {
  if (values.check && !met) process.exitCode = 1;
  return met ? "met" : "MISSED";
}

interface Sample {
  readonly workload: string;
  readonly subject: Subject;
  readonly rate: number;
  readonly cpuMicros: number;
}

/** Runs each workload once. The last one consumes what the others sent; its time includes starting the consumer. */
async function runWorkloads(subject: Subject, { concurrent, batched }: Broker["sizes"]): Promise<Sample[]> {
  const samples: Sample[] = [];
  async function measure<T>(workload: string, count: number, work: (count: number) => Promise<T>): Promise<T> {
    const [start, cpu] = [performance.now(), process.cpuUsage()];
    const result = await work(count);
    const { user, system } = process.cpuUsage(cpu);
    samples.push({
      workload,
      subject,
      rate: (1_000 * count) / (performance.now() - start),
      cpuMicros: (user + system) / count,
    });
    return result;
  }
  const sequential = 300;
  await measure("send, 1 in flight", sequential, (count) => sendMany(subject, count, 1, 1));
  await measure("send, 256 in flight", concurrent, (count) => sendMany(subject, count, 1, 256));
  await measure(`send, batches of ${BATCH}`, batched, (count) => sendMany(subject, count, BATCH, 1));
  await using _consumer = await measure("consume", sequential + concurrent + batched, (count) =>
    consumeMany(subject, count),
  );
  return samples;
}

async function throughput(broker: Broker, url: string): Promise<string[][]> {
  await using client = await connectTo(moduleOf(broker), { url, options: { connectTimeoutMs: 60_000 } });
  await using bare = await broker.bare(url);
  const ours = quorateSubject(client, broker.kind, "quorate");
  const samples: Sample[] = [];
  for (let round = 0; round <= rounds; round++) {
    for (const subject of round % 2 === 0 ? [ours, bare] : [bare, ours]) {
      const run = await runWorkloads(subject, broker.sizes);
      // Round 0 is the warm-up.
      if (round > 0) samples.push(...run);
    }
  }
  const rows = [[broker.name, "Quorate/s", "bare/s", "Quorate CPU µs", "bare CPU µs", "ratio", `target: ${MIN_RATIO}`]];
  for (const workload of new Set(samples.map((sample) => sample.workload))) {
    const runs = samples.filter((sample) => sample.workload === workload);
    const of = (subject: Subject, field: "rate" | "cpuMicros"): number =>
      median(runs.filter((run) => run.subject === subject).map((run) => run[field]));
    const ratio = of(ours, "rate") / of(bare, "rate");
    const figures = [of(ours, "rate"), of(bare, "rate"), of(ours, "cpuMicros"), of(bare, "cpuMicros"), ratio];
    rows.push([workload, ...figures.map(formatNumber), verdict(ratio >= MIN_RATIO)]);
  }
  return rows;
}

async function memory(broker: Broker, url: string): Promise<string[][]> {
  const rows = [[broker.name, "messages", "peak RSS, MiB", `target: ${MAX_RSS_MIB}`]];
  const sizes = { messages, bodyBytes: BODY.length, batch: BATCH, partitions: PARTITIONS, prefetch: PREFETCH };
  for (const action of ["send", "drain"]) {
    const args = [BACKLOG, JSON.stringify({ name: broker.name, kind: broker.kind, url, action, ...sizes })];
    const mib = Number.parseFloat(await output(process.execPath, args, { timeoutMs: 3_600_000 }));
    rows.push([action, formatNumber(messages), formatNumber(mib), verdict(mib < MAX_RSS_MIB)]);
  }
  return rows;
}

for (const broker of chosen) {
  const server = await broker.start();
  try {
    console.log(`${table(await (values.memory ? memory : throughput)(broker, server.url))}\n`);
  } finally {
    await server.remove();
  }
}
