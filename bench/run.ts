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
  "overload",
  "postgres",
  "steps",
  "workflows",
  "entities",
  "features",
  "coordination",
  "scale-out",
  "partitions",
  "instances",
  "regions",
  "redis",
  "zookeeper",
  "files",
  "labels",
  "groups",
  "reactions",
  "operations",
  "brokers",
  "transactions",
  "dtm",
];

const [first = "", ...rest] = process.argv.slice(2);
const name = first.replace(/^--/, "");
if (!programs.includes(name)) {
  const problem = first === "" ? "specify a benchmark" : `there is no benchmark "${name}"`;
  exitWithUsageError(`${problem}: ${programs.join(", ")} (bench/README.md describes them)`);
}
process.argv.splice(2, process.argv.length - 2, ...rest);
await import(`./${name}.ts`);
