/**
 * The keyspace is stored in the JavaScript heap. V8 sets the heap limit at process start, and its default is only a
 * fraction of the available memory. A server started with that default therefore re-executes itself, under the same
 * PID, with a limit that fits the machine or its cgroup.
 */
import { availableParallelism, totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { cgroupMemoryLimit, type MemoryLimits, nodeFlags, totalMemory } from "../../shared/node/memory-limit.ts";
import { runtime } from "../../shared/node/runtime.ts";

const MIB = 1024 * 1024;
/**
 * The semi-space size of the young generation. With a large heap V8 would grow it to 32 MiB, and a collection may copy
 * all of it, at about 3 ms per MiB on a small machine.
 */
const SEMI_SPACE_MIB = 8;
/**
 * On machines with fewer cores than this, parallel scavenging is disabled, because the main thread would wait for
 * helper threads that have no free core. Measured with a million keys on two busy cores, disabling it lowers the 99th
 * percentile of scavenge pauses from 82 ms to below 20 ms.
 */
const MIN_CORES_FOR_PARALLEL_GC = 4;
/**
 * V8 options for machines with few cores. They allow only one marking thread, because four would leave the event loop a
 * fifth of the CPU time and delay heartbeats.
 */
const FEW_CORES_OPTIONS: readonly string[] = ["--no-parallel-scavenge", "--concurrent-marking-max-worker-num=1"];
/** The maximum fraction of memory for the heap. The rest is left for buffers, the OS and its page cache. */
const HEAP_SHARE = 0.75;
/** Node itself and the young generation need about this much outside the old generation. */
const RESERVED_MIB = 96;
/**
 * The maximum memory reserved for log entries and network buffers, which are also outside the heap. They shrink with
 * the memory limit (`memory-budget.ts`).
 */
const MAX_BUFFERS_MIB = 256;
const MIN_HEAP_MIB = 64;

/**
 * Environment variables that limit glibc's malloc to one arena. By default glibc gives each of V8's compiler threads
 * its own arena, and each arena keeps its freed memory.
 */
export const MALLOC_DEFAULTS: Readonly<Record<string, string>> = { MALLOC_ARENA_MAX: "1" };

/** Returns the old generation's size in MiB for a process that may use `bytes` in total. */
export function oldSpaceMib(bytes: number): number {
  const mib = bytes / MIB;
  const outside = RESERVED_MIB + Math.min(mib / 4, MAX_BUFFERS_MIB);
  return Math.max(MIN_HEAP_MIB, Math.floor(Math.min(mib * HEAP_SHARE, mib - outside)));
}

/** Returns the memory limits of one server when `processes` servers share the machine. */
export function memoryShare(processes: number): MemoryLimits {
  const total = totalMemory() / processes;
  return { total, heap: oldSpaceMib(total) * MIB };
}

/**
 * Returns the Node options that size the heap for one of `processes` servers on the machine. They also keep
 * young-generation pauses short: most of a server's new objects survive, and the event loop is blocked while they are
 * copied.
 */
export function heapOptions(processes = 1): readonly string[] {
  if (runtime() === "Bun") return [];
  const options = [
    `--max-old-space-size=${memoryShare(processes).heap / MIB}`,
    `--max-semi-space-size=${SEMI_SPACE_MIB}`,
  ];
  return availableParallelism() < MIN_CORES_FOR_PARALLEL_GC ? [...options, ...FEW_CORES_OPTIONS] : options;
}

/**
 * Re-executes this process with a suitable heap limit, if necessary. The limit is left unchanged if the user has set
 * one (in NODE_OPTIONS or a flag), or if `execve` is unavailable (Windows, Deno).
 *
 * @param launcher a wrapper command that executes Node; if given, the process is re-executed even if the limit is
 * unchanged
 */
export function raiseHeapLimit(launcher: readonly string[] = []): void {
  const hasExplicitLimit = nodeFlags().some((option) => /--max[-_]old[-_]space/.test(option));
  // V8's default can also be too large for a cgroup: the kernel would kill the process before a full collection.
  const fits = cgroupMemoryLimit() > totalmem() && getHeapStatistics().heap_size_limit >= oldSpaceMib(totalmem()) * MIB;
  const options = hasExplicitLimit || fits ? [] : heapOptions();
  if (process.platform === "win32" || options.length + launcher.length === 0) return;
  const node = [process.execPath, ...options, ...process.execArgv];
  const env = { ...MALLOC_DEFAULTS, ...process.env };
  process.execve?.(launcher[0] ?? process.execPath, [...launcher, ...node, ...process.argv.slice(1)], env);
}
