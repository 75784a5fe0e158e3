/** Implements `quorate task erase`, which cancels the tasks with some labels, waits for them to end, and deletes them. */

import type { Command } from "commander";
import type { TaskLabels } from "../../core.ts";
import { addClientOptions } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { durationOption } from "../parse-arguments.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { withTaskAdvice } from "./task-advice.ts";
import { labelOption, labelsText } from "./task-labels.ts";

interface EraseFlags {
  readonly label: TaskLabels;
  readonly all?: true;
  readonly timeout: number;
}

/** A wait is reported once it has lasted this many checks. */
const QUIET_CHECKS = 3;

export function addErase(task: Command, terminal: Terminal): void {
  const command = task
    .command("erase")
    .summary("cancel and delete the tasks with a label, in all types")
    .addOption(labelOption("label of the tasks (required)").makeOptionMandatory())
    .option("--all", "confirm the deletion of every matching task")
    .addOption(durationOption("--timeout <duration>", "maximum time to wait for cancelled tasks to end", "1m"));
  setHelp(
    command,
    "Cancel the tasks with all given labels that are unfinished, or have failed and have cleanups. Wait for their handlers and cleanups, and then delete every task with those labels permanently.",
    ["quorate task erase --label customer=c42 --all"],
  );
  addClientOptions(command).action(({ label: labels, all, timeout }: EraseFlags) => {
    if (!all) throw usageError("erase deletes every matching task permanently: confirm with --all");
    return withTaskAdvice(terminal, command, async ({ q, print, format }) => {
      let checks = 0;
      const onWait = (unfinished: number): void => {
        if (checks++ === QUIET_CHECKS) terminal.err(`waiting for workers to end ${unfinished} of the tasks\n`);
      };
      const erased = await q.tasks.erase({ labels, waitMs: timeout, onWait });
      if (erased === 0 && format !== "json") warn(terminal, `no task has the labels ${labelsText(labels)}`);
      print({
        plain: () => `${erased} erased\n`,
        table: () => table(["ERASED"], [[String(erased)]]),
        json: () => ({ erased }),
      });
    });
  });
}
