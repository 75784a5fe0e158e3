/**
 * `npm run bench`: runs one of the benchmarks by name, with its own options.
 *
 *   npm run bench -- compare --only put
 */
import { exitWithUsageError } from "./command-line.ts";

const programs = [
  "compare",
  "everyday",
  "fleet",
  "application",
  "startup",
  "million",
  "overload",
  "simulation",
  "postgres",
  "steps",
  "workflows",
  "replica",
  "regions",
  "move",
  "metrics",
  "isolated",
  "embedded",
  "redis",
  "zookeeper",
  "files",
  "dashboard",
  "brokers",
  "placement",
  "transactions",
  "work-million",
  "queue-optimizations",
];

/** Former benchmarks, and the rows of `compare` that replace them. */
const replaced = new Map([
  ["kv", "put,put-1,range"],
  ["ladder", "put,put-1,range"],
  ["failover", "freeze,kill"],
  ["engines", "put-paxos,put-zab,kill-paxos,kill-zab"],
  ["recipes", "lock-embedded,lock-1,lock-3,lock-contended,counter,counter-per-writer,counter-high-rate,election"],
  ["work", "submit,submit-bulk,queue,tasks,latency-queue,latency-tasks"],
]);

const [first = "", ...rest] = process.argv.slice(2);
const name = first.replace(/^--/, "");
if (replaced.has(name)) {
  exitWithUsageError(`"${name}" is part of "compare": run npm run bench -- compare --only ${replaced.get(name)}`);
}
if (!programs.includes(name)) {
  const problem = first === "" ? "specify a benchmark" : `there is no benchmark "${name}"`;
  exitWithUsageError(`${problem}: ${programs.join(", ")} (bench/README.md describes them)`);
}
process.argv.splice(2, process.argv.length - 2, ...rest);
await import(`./${name}.ts`);
