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
  "postgres",
  "few-connections",
  "steps",
  "workflows",
  "features",
  "coordination",
  "scale-out",
  "partitions",
  "instances",
  "replica",
  "regions",
  "move",
  "metrics",
  "isolated",
  "redis",
  "zookeeper",
  "files",
  "dashboard",
  "labels",
  "groups",
  "reactions",
  "operations",
  "incidents",
  "brokers",
  "transactions",
  "dtm",
  "work-million",
];

const [first = "", ...rest] = process.argv.slice(2);
const name = first.replace(/^--/, "");
if (!programs.includes(name)) {
  const problem = first === "" ? "specify a benchmark" : `there is no benchmark "${name}"`;
  exitWithUsageError(`${problem}: ${programs.join(", ")} (bench/README.md describes them)`);
}
process.argv.splice(2, process.argv.length - 2, ...rest);
await import(`./${name}.ts`);
