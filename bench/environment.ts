/** Describes the date and the machine. Benchmarks print this so that their results can be interpreted. */
import { availableParallelism, loadavg, totalmem } from "node:os";

export function describeEnvironment(): string {
  const date = new Date().toISOString().slice(0, 10);
  const memory = Math.round(totalmem() / 2 ** 30);
  return `${date}, ${availableParallelism()} cores, ${memory} GiB, load ${loadavg()[0]?.toFixed(2)}, Node ${process.version}`;
}
