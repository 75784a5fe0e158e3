/**
 * Compares our locks, semaphores, counters and elections with npm alternatives. Our library runs on three Quorate
 * members (all in separate processes, or one of them embedded) and on three etcd members. `etcd3` runs on the same etcd
 * cluster, and `redlock` on one Redis server.
 *
 *   npm run bench -- --recipes [--seconds 3] [--repeat 3] [--warm-up 15] [--only lock,counter] [--check]
 *
 * Runs alternate between the subjects, so that background load affects all of them equally. Each subject first gets
 * `--warm-up` seconds of locking by several clients, because a new process is slow until the JIT compiler has optimized
 * it. `--check` exits with code 1 if uncontended acquire and release is less than twice as fast as with `etcd3`.
 */
import { parseArgs } from "node:util";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { EmbeddedLeaderCluster } from "./recipes/embedded-subject.ts";
import { etcd3Subject } from "./recipes/etcd3-subject.ts";
import { UNCONTENDED, WARM_UP_WORKLOAD, type Workload, workloads } from "./recipes/measures.ts";
import { quorateSubject } from "./recipes/quorate-subject.ts";
import { REDIS, RedisServer, redisSubject } from "./recipes/redis-subject.ts";
import type { Subject } from "./recipes/subject.ts";
import type { Sample } from "./sample.ts";
import { formatNumber, table } from "./table.ts";

const TARGET_RATIO = 2;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "3" },
    repeat: { type: "string", default: "3" },
    "warm-up": { type: "string", default: "15" },
    only: { type: "string", default: "" },
    check: { type: "boolean", default: false },
  },
});
const seconds = parseIntegerOption("seconds", values.seconds);
const repeat = parseIntegerOption("repeat", values.repeat);
const warmUp = parseIntegerOption("warm-up", values["warm-up"]);
// Split only at commas that are not followed by a space, because workload names contain ", ".
const prefixes = values.only.split(/,(?! )/);
const selected = workloads.filter(({ name }) => prefixes.some((kind) => name.startsWith(kind)));
if (selected.length === 0) {
  exitWithUsageError(
    `--only is "${values.only}": use beginnings of ${workloads.map(({ name }) => `"${name}"`).join(", ")}`,
  );
}

console.log(`${describeEnvironment()}; Redis: ${versionOf(REDIS)}`);
/** The servers to stop when the benchmark ends. */
const servers: { stop(): Promise<void> }[] = [];
try {
  const { etcd3, quorate, subjects } = await startAll();
  for (const subject of subjects) await WARM_UP_WORKLOAD.run(subject, warmUp);
  for (const workload of selected) {
    const medians = await runAlternating(workload, subjects);
    report(workload, subjects, medians, etcd3);
    if (workload.name === UNCONTENDED) checkTarget(medians.get(quorate), medians.get(etcd3));
  }
} finally {
  for (const server of servers) await server.stop();
}

async function startAll(): Promise<{ etcd3: Subject; quorate: Subject; subjects: readonly Subject[] }> {
  const leaderOf = async (target: "etcd" | "quorate"): Promise<string> => {
    const cluster = await ClusterUnderTest.start({ target });
    servers.push(cluster);
    return (await cluster.leader()).endpoint;
  };
  const etcd = await leaderOf("etcd");
  const etcd3 = await etcd3Subject(etcd);
  const quorate = quorateSubject("Quorate on Quorate", await leaderOf("quorate"));
  const embedded = await EmbeddedLeaderCluster.start();
  servers.push(embedded);
  const subjects = [etcd3, quorateSubject("Quorate on etcd", etcd), quorate, embedded.subject()];
  if (missing(REDIS) === false) {
    const redis = await RedisServer.start();
    servers.push(redis);
    subjects.push(await redisSubject(redis.port));
  }
  return { etcd3, quorate, subjects };
}

/** Runs the workload on each subject in alternation, and returns each subject's run with the median rate. */
async function runAlternating(workload: Workload, subjects: readonly Subject[]): Promise<Map<Subject, Sample>> {
  const runs = new Map<Subject, Sample[]>();
  for (let repetition = 1; repetition <= repeat; repetition++) {
    for (const subject of subjects) {
      const sample = await workload.run(subject, seconds);
      if (sample === null) continue;
      runs.set(subject, [...(runs.get(subject) ?? []), sample]);
      console.error(
        `${workload.name}, turn ${repetition}, ${subject.name}: ${formatNumber(sample.perSecond)} a second`,
      );
    }
  }
  return new Map(
    [...runs].map(([subject, samples]) => {
      const sorted = samples.toSorted((a, b) => a.perSecond - b.perSecond);
      return [subject, sorted[sorted.length >> 1] as Sample];
    }),
  );
}

function report(
  { name }: Workload,
  subjects: readonly Subject[],
  medians: ReadonlyMap<Subject, Sample>,
  baseline: Subject,
): void {
  const rows = subjects.map((subject) => {
    const sample = medians.get(subject);
    if (sample === undefined) return [subject.name, "does not have it"];
    const base = medians.get(baseline);
    const ratio = base === undefined ? "" : formatNumber(sample.perSecond / base.perSecond);
    return [
      subject.name,
      formatNumber(sample.perSecond),
      formatNumber(sample.p50Ms),
      formatNumber(sample.p99Ms),
      ratio,
    ];
  });
  console.log(`\n${table([[name, "a second", "50 %, ms", "99 %, ms", `of ${baseline.name}`], ...rows])}`);
}

function checkTarget(ours: Sample | undefined, theirs: Sample | undefined): void {
  if (ours === undefined || theirs === undefined) return;
  const ratio = ours.perSecond / theirs.perSecond;
  const met = ratio >= TARGET_RATIO;
  const description = `lock without contention: at least ${TARGET_RATIO} times etcd3's rate; it is ${ratio.toFixed(2)}`;
  console.log(`${met ? "kept  " : "BROKEN"}  ${description}`);
  if (!met && values.check) process.exitCode = 1;
}
