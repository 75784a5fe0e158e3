/** Kills a process together with the processes that it has started. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** Windows has no process groups. There Node ends its direct children with it, but not what a shell has started. */
export const HAS_GROUPS: boolean = process.platform !== "win32";

/** The longest time that `killOwnTree` takes on Windows. */
export const TASKKILL_MS = 3_000;

/**
 * `pid` must not have been reaped, because its number could then belong to another process. On Windows, this reaches only
 * the process and its direct children.
 */
export function killTree(pid: number): void {
  killDescendants(pid);
  kill(HAS_GROUPS ? -pid : pid);
}

/**
 * Kills this process and its descendants, also on Windows. A parent cannot safely run `taskkill` instead: waiting for it
 * would block the event loop, and without waiting, the child could end and another process get its number.
 */
export function killOwnTree(): void {
  if (!HAS_GROUPS) {
    // A bare name would first be looked up in the working directory.
    const taskkill = join(process.env["SystemRoot"] || "C:\\Windows", "System32", "taskkill.exe");
    const options = { stdio: "ignore", windowsHide: true, timeout: TASKKILL_MS } as const;
    process.getBuiltinModule("node:child_process").spawnSync(taskkill, ["/pid", `${process.pid}`, "/t", "/f"], options);
  }
  killTree(process.pid);
}

/** Exits normally. On Windows, where the parent cannot kill a group afterwards, running subprocesses are killed last. */
export function exitWithTree(): never {
  if (!HAS_GROUPS && process.getActiveResourcesInfo().includes("ProcessWrap")) process.on("exit", killOwnTree);
  process.exit(0);
}

export function killGroup(leader: number): void {
  if (HAS_GROUPS) kill(-leader);
}

/** Reaches processes that have left the group, as browsers do. Only Linux lists them. */
export function killDescendants(pid: number): void {
  const found = new Set(childrenOf(pid));
  for (const each of found) for (const child of childrenOf(each)) found.add(child);
  for (const each of found) {
    killGroup(each);
    kill(each);
  }
}

function childrenOf(pid: number): number[] {
  return unlessGone(() => readdirSync(`/proc/${pid}/task`))
    .flatMap((thread) => unlessGone(() => readFileSync(`/proc/${pid}/task/${thread}/children`, "utf8").split(" ")))
    .map(Number)
    .filter((child) => child > 1);
}

function unlessGone(list: () => string[]): string[] {
  try {
    return list();
  } catch {
    return [];
  }
}

function kill(target: number): void {
  try {
    process.kill(target, "SIGKILL");
  } catch {
    // It has already ended, or leads no group.
  }
}
