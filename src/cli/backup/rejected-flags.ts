/** Leaves the failure note of a restore whose command line was rejected before the command could run. */
import type { Command } from "commander";

/** @param path the subcommands that the command line names, outermost first */
export async function noteRejectedFlags(path: readonly Command[], message: string): Promise<void> {
  if (path.map((command) => command.name()).join(" ") !== "snapshot restore") return;
  if (path.at(-1)?.getOptionValueSource("dataDir") !== "cli") return;
  const directory = String(path.at(-1)?.getOptionValue("dataDir"));
  if (directory === "") return;
  const { noteFailure } = await import("./staging.ts");
  const { nodeDisk } = await import("../../shared/node/disk.ts");
  // The value of an unknown flag may be a password, and the member logs the note.
  await noteFailure(nodeDisk, directory, message.replace(/^(unknown option '[^=]*)=.*/, "$1'"));
}
