/**
 * The keyspace lives in the JavaScript heap, whose limit V8 fixes when the process starts, at a fraction of the memory
 * that suits a web page. So a server that was started with the usual limit replaces itself, under the same process id,
 * by one with a limit that fits the machine or its cgroup.
 */
import { availableParallelism, totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { cgroupMemoryLimit, type MemoryLimits, nodeFlags, totalMemory } from "../../server/member/memory-limit.ts";

const MIB = 1024 * 1024;
/** V8 would grow this to 32 with a large heap; a collection copies as much, some 3 ms a MiB on a small machine. */
const SEMI_SPACE_MIB = 8;
/**
 * With fewer cores a collection of the young does not share its work: it would wait for helpers that wait for a core.
 * Measured with a million keys on two busy cores: 99 of 100 such pauses below 20 ms instead of 82.
 */
const MIN_CORES_FOR_PARALLEL_GC = 4;
/** Four marking threads would leave the event loop a fifth of the CPU time, and delay heartbeats. */
const FEW_CORES_OPTIONS: readonly string[] = ["--no-parallel-scavenge", "--concurrent-marking-max-worker-num=1"];
/** The rest is for buffers, the system, and files in its cache. */
const HEAP_SHARE = 0.75;
/** Node itself and the young generation need about this much outside the old generation. */
const RESERVED_MIB = 96;
/** Log entries and network buffers are outside the heap too. They shrink with the limit (`memory-budget.ts`). */
const MAX_BUFFERS_MIB = 256;
const MIN_HEAP_MIB = 64;

/** By default glibc gives each of V8's compiler threads its own arena, and each arena keeps its freed memory. */
export const MALLOC_DEFAULTS: Readonly<Record<string, string>> = { MALLOC_ARENA_MAX: "1" };

/** The old generation's size for a process that may use `bytes` in total. */
export function oldSpaceMib(bytes: number): number {
  const mib = bytes / MIB;
  const outside = RESERVED_MIB + Math.min(mib / 4, MAX_BUFFERS_MIB);
  return Math.max(MIN_HEAP_MIB, Math.floor(Math.min(mib * HEAP_SHARE, mib - outside)));
}

/** The limits of each of `processes` servers that share the machine. */
export function memoryShare(processes: number): MemoryLimits {
  const total = totalMemory() / processes;
  return { total, heap: oldSpaceMib(total) * MIB };
}

/**
 * The Node options for a heap of a fair share of memory, when `processes` of them share the machine, and for short
 * collections of what is young in it: most of what a server makes stays, and is copied while everything waits.
 */
export function heapOptions(processes = 1): readonly string[] {
  const options = [
    `--max-old-space-size=${memoryShare(processes).heap / MIB}`,
    `--max-semi-space-size=${SEMI_SPACE_MIB}`,
  ];
  return availableParallelism() < MIN_CORES_FOR_PARALLEL_GC ? [...options, ...FEW_CORES_OPTIONS] : options;
}

/**
 * Replaces this process by the same one with a fitting heap limit, if it needs that: not if someone chose a limit
 * already (NODE_OPTIONS or a flag), nor where the system or this Node cannot do it (Windows, Node before 22.15).
 *
 * @param launcher a command to execute Node through, even if the limit is right
 */
export function raiseHeapLimit(launcher: readonly string[] = []): void {
  const hasExplicitLimit = nodeFlags().some((option) => /--max[-_]old[-_]space/.test(option));
  // V8's default can also be too large for a cgroup: the kernel would kill the process before a full collection.
  const fits = cgroupMemoryLimit() > totalmem() && getHeapStatistics().heap_size_limit >= oldSpaceMib(totalmem()) * MIB;
  const options = hasExplicitLimit || fits ? [] : heapOptions();
  if (process.platform === "win32" || options.length + launcher.length === 0) return;
  const node = [process.execPath, ...options, "--disable-warning=ExperimentalWarning", ...process.execArgv];
  const env = { ...MALLOC_DEFAULTS, ...process.env };
  process.execve?.(launcher[0] ?? process.execPath, [...launcher, ...node, ...process.argv.slice(1)], env);
}
