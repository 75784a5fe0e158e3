/** Limits the CPU time of servers with cgroup v1. Groups are created below this process's own, and removed at its exit. */
import { accessSync, constants, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { exitWithUsageError } from "../command-line.ts";

export const PERIOD_MS = 50;
const MOUNT = "/sys/fs/cgroup/cpu";
const NEEDS = `this benchmark needs Linux with the cpu controller of cgroup v1 at ${MOUNT}, and write access to its own cgroup, usually as root`;
const REMOVAL_ATTEMPTS = 250;
const REMOVAL_INTERVAL_MS = 20;

const parent = ownGroup();
const created: string[] = [];

export class CpuGroup {
  readonly #path = join(parent, `quorate-bench-${process.pid}-${created.length}`);

  constructor() {
    // The servers' modules have been loaded by now, so their exit listeners kill the servers before this one runs.
    if (created.length === 0) process.once("exit", removeAll);
    mkdirSync(this.#path);
    created.push(this.#path);
    writeFileSync(join(this.#path, "cpu.cfs_period_us"), String(1000 * PERIOD_MS));
  }

  /** The processes that `start` spawns inherit this group. Calls must not overlap. */
  async spawning<T>(start: () => Promise<T>): Promise<T> {
    enter(this.#path);
    try {
      return await start();
    } finally {
      enter(parent);
    }
  }

  /** @param percent of one core, or null for no limit */
  limit(percent: number | null): void {
    writeFileSync(join(this.#path, "cpu.cfs_quota_us"), String(percent === null ? -1 : 10 * percent * PERIOD_MS));
  }

  /** The number of periods so far in which the group has used up its quota. */
  throttledPeriods(): number {
    return Number(/^nr_throttled (\d+)/m.exec(readFileSync(join(this.#path, "cpu.stat"), "utf8"))?.[1]);
  }
}

function ownGroup(): string {
  try {
    const [, own] = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8")) ?? [];
    if (own === undefined) throw new Error("this process is in no such cgroup, as with cgroup v2");
    const path = join(MOUNT, own);
    accessSync(join(path, "cpu.cfs_quota_us"));
    accessSync(path, constants.W_OK);
    return path;
  } catch (error) {
    return exitWithUsageError(`${NEEDS}: ${(error as Error).message}`);
  }
}

function enter(path: string): void {
  writeFileSync(join(path, "cgroup.procs"), String(process.pid));
}

function removeAll(): void {
  enter(parent);
  for (const path of created) remove(path);
}

/** A group is busy until its killed processes have exited, which a quota would delay. */
function remove(path: string): void {
  writeFileSync(join(path, "cpu.cfs_quota_us"), "-1");
  for (let attempt = 1; ; attempt++) {
    try {
      rmdirSync(path);
      return;
    } catch (error) {
      if (attempt === REMOVAL_ATTEMPTS) {
        console.error(`bench: ${(error as Error).message}: end the processes in its cgroup.procs, and remove it`);
        return;
      }
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, REMOVAL_INTERVAL_MS);
    }
  }
}
