/** Formats the groups of a task for a terminal. */

import type { Command } from "commander";
import type { TaskGroupStatus } from "../../core.ts";
import { progressText } from "../format/progress-line.ts";
import { listOfFailed } from "./task-advice.ts";
import { escapeText, jsonText } from "./work-arguments.ts";

/** The bar counts every member that has ended. */
export function groupText({ name, total, unfinished, done, failed, cancelled }: TaskGroupStatus): string {
  const text = `(${done} done, ${failed} failed, ${cancelled} cancelled)`;
  const progress = total === 0 ? "no members" : progressText({ done: total - unfinished, total, text });
  return `${escapeText(jsonText(name))} ${progress}`;
}

/** Returns rows of a field name and a value. */
export function groupRows(command: Command, groups: readonly TaskGroupStatus[] = []): string[][] {
  return groups.flatMap((group) => [
    ["group", groupText(group)],
    ...(group.failed === 0 ? [] : [["", `list the failed members with ${listOfFailed(command, group)}`]]),
  ]);
}
