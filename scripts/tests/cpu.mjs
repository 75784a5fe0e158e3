// Measures the CPU time of child processes, and how much of the machine is spare.
import { existsSync, readFileSync } from "node:fs";
import { cpus } from "node:os";

const STAT = "/proc/self/stat";
/** The position of `cutime` among the fields after the process name. `cstime` follows it. */
const CHILD_TIME_FIELD = 13;
const TICKS_PER_SECOND = 100;

let attributedSeconds = 0;

/**
 * Returns the CPU time of the child processes, and their descendants, that have exited since the previous call. Call it
 * when a child exits. Returns 0 on systems other than Linux.
 */
export function takeChildCpuSeconds() {
  if (!existsSync(STAT)) return 0;
  const line = readFileSync(STAT, "utf8");
  const [user, system] = line
    .slice(line.lastIndexOf(")") + 2)
    .split(" ")
    .slice(CHILD_TIME_FIELD);
  const before = attributedSeconds;
  attributedSeconds = (Number(user) + Number(system)) / TICKS_PER_SECOND;
  return attributedSeconds - before;
}

/** Returns the CPU time of this process and of the descendants that have exited, or undefined except on Linux. */
export function totalCpuSeconds() {
  takeChildCpuSeconds();
  const { user, system } = process.cpuUsage();
  return existsSync(STAT) ? attributedSeconds + (user + system) / 1e6 : undefined;
}

/**
 * Returns a function that returns the share of CPU time, from 0 to 1, that was spare since its previous call. That is the
 * idle time, and half of the time of low-priority jobs: the other half is reserved for them, or they would time out.
 */
export function spareMeter() {
  const read = () => {
    const times = cpus().map((cpu) => cpu.times);
    const sum = (values) => values.reduce((total, value) => total + value, 0);
    return { spare: sum(times.map(({ idle, nice }) => idle + nice / 2)), all: sum(times.flatMap(Object.values)) };
  };
  let last = read();
  return () => {
    const before = last;
    last = read();
    return last.all > before.all ? (last.spare - before.spare) / (last.all - before.all) : 0;
  };
}
