/** Computes the completions of a command line from the command tree. */
import type { Command, Option } from "commander";
import { OUTPUT_FORMATS } from "../client-settings.ts";

export interface Candidate {
  readonly word: string;
  readonly description?: string;
}

/**
 * Returns the words that can replace the last of `words`, which are the arguments up to the cursor. If there are none,
 * the shell completes file names.
 */
export function candidatesFor(program: Command, words: readonly string[]): Candidate[] {
  const partial = words.at(-1) ?? "";
  return allCandidates(program, words.slice(0, -1), partial).filter(({ word }) => word.startsWith(partial));
}

function allCandidates(program: Command, before: readonly string[], partial: string): Candidate[] {
  let command = program;
  let operands = 0;
  /** The option whose value is the next word. */
  let open: Option | undefined;
  for (const word of before) {
    if (open !== undefined) open = undefined;
    else if (word === "--") return [];
    else if (/^-./.test(word)) open = command.options.find((option) => option.required && isNamed(option, word));
    else {
      // `help` takes the same names as its parent.
      if (word === "help" && operands === 0 && command.commands.length > 0) continue;
      const child = operands === 0 ? command.commands.find((other) => other.name() === word) : undefined;
      if (child === undefined) operands++;
      else command = child;
    }
  }
  if (open !== undefined) return choicesOf(open).map((word) => ({ word }));
  if (partial.startsWith("-")) return optionCandidates(command, partial);
  const help = command.createHelp();
  const subcommands = operands === 0 ? help.visibleCommands(command) : [];
  const last = command.registeredArguments.at(-1);
  const argument = command.registeredArguments[operands] ?? (last?.variadic === true ? last : undefined);
  return [
    ...subcommands.map((child) => ({ word: child.name(), description: help.subcommandDescription(child) })),
    ...(argument?.argChoices ?? []).map((word) => ({ word })),
  ];
}

function optionCandidates(command: Command, partial: string): Candidate[] {
  const [flag = "", value] = partial.split("=");
  if (value !== undefined) {
    const option = command.options.find((other) => isNamed(other, flag));
    return option === undefined ? [] : choicesOf(option).map((choice) => ({ word: `${flag}=${choice}` }));
  }
  return command
    .createHelp()
    .visibleOptions(command)
    .flatMap(({ long, short, description }) => [long ?? [], short ?? []].flat().map((word) => ({ word, description })));
}

function isNamed({ long, short }: Option, word: string): boolean {
  return word === long || word === short;
}

function choicesOf({ argChoices, long, flags }: Option): readonly string[] {
  // Options that can also come from the environment are not validated by Commander, so they have no `argChoices`.
  if (long === "--write-out") return OUTPUT_FORMATS;
  return argChoices ?? /<([\w-]+(?:\|[\w-]+)+)>/.exec(flags)?.[1]?.split("|") ?? [];
}
