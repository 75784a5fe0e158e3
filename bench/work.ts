/**
 * Compares our queues and tasks, on three Quorate members, with BullMQ on one Redis server with `appendfsync always`.
 *
 *   npm run bench -- --work [--messages 6000] [--repeat 3] [--only "process|submit"] [--check]
 *
 * Runs alternate between the subjects, so that background load affects all of them equally. `--check` exits with code 1
 * if our queue processes fewer messages per second than BullMQ, with 1 or with 4 workers at a concurrency of 32.
 */
import { parseArgs } from "node:util";
import * as library from "../src/index.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { REDIS, RedisServer } from "./recipes/redis-subject.ts";
import { formatNumber, table } from "./table.ts";
import { bullSubject } from "./work/bullmq-subject.ts";
import { type Sample, type Workload, workloads } from "./work/measures.ts";
import { queueSubject, taskSubject } from "./work/quorate-subjects.ts";
import type { Subject } from "./work/subject.ts";

const HAS_TARGET = /^process, . workers?, 32/;

const { values } = parseArgs({
  options: {
    messages: { type: "string", default: "6000" },
    repeat: { type: "string", default: "3" },
    only: { type: "string", default: "" },
    check: { type: "boolean", default: false },
  },
});
const messages = parseIntegerOption("messages", values.messages);
const repeat = parseIntegerOption("repeat", values.repeat);
const selected = workloads.filter(({ name }) => new RegExp(values.only).test(name));
if (selected.length === 0) {
  exitWithUsageError(
    `--only is "${values.only}": use a regular expression for some of ${workloads.map(({ name }) => `"${name}"`).join(", ")}`,
  );
}
const missingProgram = missing(REDIS);
if (missingProgram !== false) exitWithUsageError(missingProgram);

console.log(`${describeEnvironment()}; Redis: ${versionOf(REDIS)}`);
const redis = await RedisServer.start();
const cluster = await ClusterUnderTest.start({ target: "quorate" });
try {
  const { endpoint } = await cluster.leader();
  const bull = await bullSubject("BullMQ on Redis", redis.port, false);
  const queue = queueSubject("queue on Quorate", endpoint, library);
  const subjects = [
    bull,
    queue,
    await bullSubject("BullMQ, results kept", redis.port, true),
    taskSubject("tasks on Quorate", endpoint, library),
  ];
  for (const workload of selected) {
    const medians = await runAlternating(workload, subjects);
    report(workload, subjects, medians);
    if (HAS_TARGET.test(workload.name)) checkTarget(workload, medians.get(queue), medians.get(bull));
  }
} finally {
  await Promise.all([cluster.stop(), redis.stop()]);
}

/** Runs the workload on each subject in alternation, and returns each subject's median run. */
async function runAlternating(workload: Workload, subjects: readonly Subject[]): Promise<Map<Subject, Sample>> {
  const runs = new Map<Subject, Sample[]>();
  for (let repetition = 1; repetition <= repeat; repetition++) {
    for (const subject of subjects) {
      const sample = await workload.run(subject, messages);
      runs.set(subject, [...(runs.get(subject) ?? []), sample]);
      console.error(`${workload.name}, turn ${repetition}, ${subject.name}: ${formatSample(sample)}`);
    }
  }
  return new Map(
    [...runs].map(([subject, samples]) => {
      const sorted = samples.toSorted((a, b) => score(a) - score(b));
      return [subject, sorted[sorted.length >> 1] as Sample];
    }),
  );
}

function score({ perSecond, p50Ms }: Sample): number {
  return perSecond ?? p50Ms ?? 0;
}

function formatSample({ perSecond, p50Ms }: Sample): string {
  return perSecond === null ? `${formatNumber(p50Ms ?? 0)} ms` : `${formatNumber(perSecond)} a second`;
}

/** Prints the results. Subjects come in pairs, BullMQ first, and each ratio is relative to the pair's BullMQ result. */
function report({ name }: Workload, subjects: readonly Subject[], medians: ReadonlyMap<Subject, Sample>): void {
  const rows = subjects.map((subject, at) => {
    const sample = medians.get(subject);
    const baseline = medians.get(subjects[at - (at % 2)] as Subject);
    if (sample === undefined || baseline === undefined) return [subject.name];
    const cells = [sample.perSecond, sample.p50Ms, sample.p99Ms].map((value) =>
      value === null ? "-" : formatNumber(value),
    );
    return [subject.name, ...cells, formatNumber(score(sample) / score(baseline))];
  });
  console.log(`\n${table([[name, "a second", "50 %, ms", "99 %, ms", "of BullMQ's"], ...rows])}`);
}

function checkTarget({ name }: Workload, ours: Sample | undefined, theirs: Sample | undefined): void {
  if (ours === undefined || theirs === undefined) return;
  const ratio = score(ours) / score(theirs);
  const met = ratio >= 1;
  console.log(`${met ? "kept  " : "BROKEN"}  ${name}: at least BullMQ's rate; it is ${ratio.toFixed(2)} of it`);
  if (!met && values.check) process.exitCode = 1;
}
