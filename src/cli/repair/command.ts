/** `quorate repair`: rebuilds one member from the intact parts of several data directories. */
import type { Command } from "commander";
import { setHelp } from "../commands/help.ts";
import { callError } from "../failure.ts";
import type { Terminal } from "../terminal.ts";

export function addRepair(program: Command, terminal: Terminal): void {
  const command = program
    .command("repair")
    .argument("<directories...>", "data directories of stopped members of one cluster; they are only read")
    .requiredOption("-o, --output <directory>", "data directory to create; must be missing or empty")
    .option("--skip-missing", "also apply the intact entries after a missing one (default: stop before it)");
  setHelp(
    command,
    "Rebuild a member from what is intact in damaged data directories. The result is the member of the first directory, " +
      "as the only member of its cluster. If acknowledged writes may be missing, lists them and exits with code 1.",
    ["quorate repair n1.quorate n2.quorate n3.quorate --output repaired.quorate"],
  );
  command.action(async (directories: string[], flags: { readonly output: string; readonly skipMissing?: boolean }) => {
    (await import("../serve/heap.ts")).raiseHeapLimit();
    const { repair } = await import("./repair.ts");
    const { output, skipMissing = false } = flags;
    const isComplete = await repair(directories, { output, skipMissing, print: (line) => terminal.out(`${line}\n`) });
    if (!isComplete) throw callError(`${output} can be started, but may lack acknowledged writes: see the report`);
  });
}
