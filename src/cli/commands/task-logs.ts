/** Implements `quorate task logs`. */

import type { Command } from "commander";
import { readable } from "../../work/display.ts";
import { addClientOptions } from "../client-options.ts";
import type { JsonObject } from "../format/json.ts";
import { table } from "../format/table.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { withTaskAdvice } from "./task-advice.ts";
import { timestamp } from "./task-details.ts";
import { addKeysFile, decryptingTasks } from "./task-step.ts";
import { escapeText, tabSeparated } from "./work-arguments.ts";

export function addLogs(task: Command, terminal: Terminal): void {
  const command = task
    .command("logs")
    .summary("print a task's log")
    .argument("<type>", "task type")
    .argument("<id>", "task ID");
  addKeysFile(command, "the log");
  setHelp(
    command,
    "Print what a task's handler has given to log(), oldest first: the time in UTC, the attempt, the step and the message.",
    ["quorate task logs order 17"],
  );
  addClientOptions(command).action(async (type: string, id: string) => {
    const tasksOf = await decryptingTasks(terminal, command);
    await withTaskAdvice(terminal, command, async ({ q, print }) => {
      const log = await tasksOf(q).type(type).handle(id).logs();
      if (log.dropped > 0) warn(terminal, `a log keeps its latest 128 KiB; earlier lines dropped: ${log.dropped}`);
      // The further lines of a message, such as a stack trace, have no other fields.
      const rows = log.lines.flatMap(({ at, attempt, step = "", message }) =>
        message
          .split(/\r?\n/)
          .map((line, index) => [...(index === 0 ? [timestamp(at), `${attempt}`, step] : ["", "", ""]), line])
          .map((row) => row.map(escapeText)),
      );
      print({
        plain: () => tabSeparated(rows),
        table: () => table(["TIME", "ATTEMPT", "STEP", "MESSAGE"], rows),
        json: () => ({ type, id, ...(readable(log) as JsonObject) }),
      });
    });
  });
}
