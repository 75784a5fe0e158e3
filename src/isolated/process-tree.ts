/** Kills a child together with the processes that its handler has started. */
import { readdirSync, readFileSync } from "node:fs";

/** On Windows, Node ends a process's children with it. */
export const HAS_GROUPS: boolean = process.platform !== "win32";

/** `pid` must not have been reaped, because its number could then belong to another process. */
export function killTree(pid: number): void {
  killDescendants(pid);
  kill(HAS_GROUPS ? -pid : pid);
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
