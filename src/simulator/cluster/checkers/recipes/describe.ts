/** Formats records of which client process held which resource, and when, for violation messages. */
import type { Holding } from "../../recipes/history.ts";
import { alignedTable } from "../describe.ts";

export function holdingText({ program, resource, fence }: Holding): string {
  return `${program}, which acquired ${resource} with fencing token ${fence},`;
}

export function holdingTable(holdings: readonly Holding[]): string[] {
  return alignedTable(
    holdings.map(({ program, resource, fence, granted, ended, clockStopped }) => [
      program,
      resource,
      `fence ${fence}`,
      `from ${granted.at.toFixed(3)} ms`,
      ended === null ? "still held" : `until ${ended.at.toFixed(3)} ms`,
      clockStopped ? "its clock was stopped" : "",
    ]),
  );
}

/** Groups items by the name that `nameOf` returns, preserving their order. */
export function groupBy<T>(all: readonly T[], nameOf: (one: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const one of all) {
    const name = nameOf(one);
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [one]);
    else group.push(one);
  }
  return groups;
}
