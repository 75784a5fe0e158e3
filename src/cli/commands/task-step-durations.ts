/** Implements `quorate task steps`, which compares the durations of a type's steps. */

import type { Command } from "commander";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { readable } from "../../work/display.ts";
import { readStepDurations, type StepDuration } from "../../work/operations.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import type { JsonObject } from "../format/json.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, tabSeparated } from "./work-arguments.ts";

const HEADERS = ["KIND", "NAME", "COUNT", "MEDIAN", "P95", "SLOWEST", "SLOWEST TASK"];

export function addStepDurations(task: Command, terminal: Terminal): void {
  const command = task.command("steps").summary("show which steps of a type are slow").argument("<type>", "task type");
  setHelp(
    command,
    "Print each step's count, median, 95th percentile and slowest task, from the latest 200 finished tasks. " +
      "The slowest steps are first. Sleeps, receives and calls follow apart. Standard error states the sample.",
    ["quorate task steps order -w table"],
  );
  addClientOptions(command).action((type: string) =>
    withQuorate(terminal, command, {}, async ({ q, call = {}, format, print }) => {
      const { note, ...durations } = await readStepDurations({ type }, { q, call });
      const sections = [durations.steps, durations.waits].map((rows) => rows.map(cellsOf));
      print({
        plain: () => tabSeparated([HEADERS, ...sections.flat()]),
        table: () => sections.flatMap((rows) => (rows.length === 0 ? [] : [table(HEADERS, rows)])).join("\n"),
        json: () => ({ type, ...(readable(durations) as JsonObject) }),
      });
      if (format !== "json") terminal.err(`${note}\n`);
    }),
  );
}

function cellsOf({ kind, name, count, medianMs, p95Ms, slowest }: StepDuration): string[] {
  const times = [medianMs, p95Ms, slowest.ms].map(formatDuration);
  return [kind, escapeText(name), String(count), ...times, escapeText(slowest.id)];
}
