import type { Command } from "commander";

/** Sets a subcommand's description, and appends runnable example commands to its `--help`. */
export function setHelp(command: Command, description: string, commands: readonly string[]): Command {
  return command
    .description(description)
    .addHelpText(
      "after",
      `\nExample${commands.length > 1 ? "s" : ""}:\n${commands.map((line) => `  ${line}`).join("\n")}`,
    );
}
