/** The `completion` subcommand. */
import { Argument, type Command, Option } from "commander";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { setHelp } from "../commands/help.ts";
import { usageError } from "../failure.ts";
import type { Terminal } from "../terminal.ts";
import { candidatesFor } from "./candidates.ts";
import { SCRIPTS } from "./scripts.ts";

export function addCompletion(program: Command, terminal: Terminal): void {
  const command = program
    .command("completion")
    .addArgument(new Argument("<shell>", "the shell to print a script for").choices(Object.keys(SCRIPTS)))
    .addOption(new Option("--complete").hideHelp())
    .allowExcessArguments();
  setHelp(command, "Print a script that completes subcommands, options and their values in a shell.", [
    'eval "$(quorate completion bash)"',
    'eval "$(quorate completion zsh)"',
    "quorate completion fish > ~/.config/fish/completions/quorate.fish",
  ]);
  command.action((shell: keyof typeof SCRIPTS, { complete }: { readonly complete?: true }) => {
    const words = command.args.slice(1);
    if (complete === undefined) {
      if (words.length > 0) throw usageError(`unexpected argument ${JSON.stringify(words[0])}: give only the shell`);
      return terminal.out(SCRIPTS[shell]);
    }
    // `program` has loaded the subcommands that `words` names, because they are among the arguments.
    const lines = candidatesFor(program, words).map(({ word, description = "" }) =>
      description === "" ? `${word}\n` : `${word}\t${description.replace(/\s+/g, " ")}\n`,
    );
    terminal.out(byteStringOfText(lines.join("")));
  });
}
