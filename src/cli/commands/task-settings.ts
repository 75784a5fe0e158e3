/** Implements `quorate task settings`, which shows the settings that a type's workers have stored. */

import type { Command } from "commander";
import { type Settings, settingText } from "../../work/display.ts";
import { readTypeSettings } from "../../work/operations.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { callError } from "../failure.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, tabSeparated } from "./work-arguments.ts";

function rowsOf(settings: Settings | null, source: string): string[][] {
  if (settings === null) return [["*", "unknown", source]];
  return Object.entries(settings).map(([option, value]) => [option, settingText(option, value), source]);
}

export function addSettings(task: Command, terminal: Terminal): void {
  const command = task
    .command("settings")
    .summary("show a type's settings, and the workers that differ")
    .argument("<type>", "task type");
  setHelp(
    command,
    "Print the settings that a task type's workers have stored, and then each value in which a running " +
      "worker differs. The columns are the option, its value, and the source: stored, or the worker's process.",
    ["quorate task settings resize -w table"],
  );
  addClientOptions(command).action((type: string) =>
    withQuorate(terminal, command, {}, async ({ q, print, call }) => {
      const view = await readTypeSettings(type, { q, call: call ?? {} });
      const { settings, problem, workerCount, differingWorkers } = view;
      if (problem !== null) throw callError(problem);
      const rows = [
        ...rowsOf(settings, "stored"),
        ...differingWorkers.flatMap(({ session, host, pid, settings: own }) =>
          rowsOf(own, host && pid ? `process ${pid} on ${escapeText(host)}` : `session ${session}`),
        ),
      ];
      print({
        plain: () => tabSeparated(rows),
        table: () => table(["OPTION", "VALUE", "SOURCE"], rows),
        json: () => ({
          type,
          settings,
          workerCount,
          differingWorkers: differingWorkers.map((worker) => ({ ...worker })),
        }),
      });
    }),
  );
}
