/** Leaves the failure note of a restore or repair whose command line was rejected before the command could run. */
import type { Command } from "commander";

/** The option that names the directory to create, by subcommand. */
const TARGETS: ReadonlyMap<string, string> = new Map([
  ["snapshot restore", "dataDir"],
  ["repair", "output"],
]);

/** @param path the subcommands that the command line names, outermost first */
export async function noteRejectedFlags(path: readonly Command[], message: string): Promise<void> {
  const option = TARGETS.get(path.map((command) => command.name()).join(" "));
  if (option === undefined || path.at(-1)?.getOptionValueSource(option) !== "cli") return;
  const directory = String(path.at(-1)?.getOptionValue(option));
  if (directory === "") return;
  const { noteFailure } = await import("./staging.ts");
  const { nodeDisk } = await import("../../shared/node/disk.ts");
  // The value of an unknown flag may be a password, and the member logs the note.
  await noteFailure(nodeDisk, directory, message.replace(/^(unknown option '[^=]*)=.*/, "$1'"));
}
