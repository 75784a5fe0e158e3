/** Builds and runs the command tree. The subcommands are listed in `command-table.ts`. */
import { Command, CommanderError } from "commander";
import { redactUrl } from "../client/drivers/url.ts";
import { QUORATE_VERSION } from "../server/member/version.ts";
import { hideValues } from "../shared/arguments/secret-text.ts";
import { checkArgumentEncoding, warnOnReplacedOptions } from "./argument-checks.ts";
import { noteRejectedFlags } from "./backup/rejected-flags.ts";
import { addClientOptions } from "./client-settings.ts";
import { subcommands } from "./command-table.ts";
import { ExitCode, ExitWith, errorLine, exitCodeOf } from "./failure.ts";
import type { Terminal } from "./terminal.ts";

/**
 * Builds the root command.
 * @param shouldLoad selects the subcommands to import; the others are placeholders that only appear in the help
 */
export async function createProgram(
  terminal: Terminal,
  shouldLoad: (subcommand: string) => boolean = () => true,
): Promise<Command> {
  const program = new Command("quorate")
    .description(
      "Distributed locks, leader election, queues, background tasks, durable workflows and service discovery on a replicated key-value store that speaks the etcd v3 protocol.",
    )
    .version(QUORATE_VERSION, "--version", "print the version")
    .usage("<command> [options]")
    .configureHelp({ subcommandTerm: (command) => command.name(), minWidthToWrap: 30 })
    .enablePositionalOptions()
    .showSuggestionAfterError(true);
  addClientOptions(program, true);
  for (const { name, summary, group, load } of subcommands) {
    if (shouldLoad(name)) (await load())(program, terminal);
    else program.command(name);
    program.commands.at(-1)?.summary(summary).helpGroup(group);
  }
  const help = new Command("help").argument("[command]").summary("show help and examples for a command");
  program.addHelpCommand(help.helpGroup(subcommands.at(-1)?.group ?? ""));
  forEachCommand(program, (command) =>
    command.exitOverride().configureOutput({
      writeOut: (text) => terminal.out(text),
      writeErr: (text) => terminal.err(text),
      // Suppress Commander's own error output, because `run` prints the error on one line.
      outputError: () => undefined,
    }),
  );
  forEachCommand(program, (command) => warnOnReplacedOptions(command, terminal));
  return program;
}

function forEachCommand(command: Command, apply: (command: Command) => void): void {
  apply(command);
  for (const child of command.commands) forEachCommand(child, apply);
}

/**
 * Runs a command line to completion, and prints any error as one line.
 * @param args the arguments, without the executable and script paths
 * @returns the exit code
 */
export async function run(args: readonly string[], terminal: Terminal): Promise<number> {
  const program = await createProgram(terminal, (subcommand) => args.includes(subcommand));
  try {
    checkArgumentEncoding(args, terminal);
    await program.parseAsync(args, { from: "user" });
    return ExitCode.ok;
  } catch (error) {
    if (error instanceof CommanderError) return await handleCommanderError(error, args, program, terminal);
    if (error instanceof ExitWith) {
      if (error.message !== "") terminal.err(`${error.message}\n`);
      return error.code;
    }
    terminal.err(`${errorLine(error)}\n`);
    return exitCodeOf(error);
  }
}

async function handleCommanderError(
  error: CommanderError,
  args: readonly string[],
  program: Command,
  terminal: Terminal,
): Promise<number> {
  // Exit code 0 means that help or the version was requested. Commander also prints help, as an error, if a subcommand
  // is missing.
  if (error.exitCode === 0) return ExitCode.ok;
  if (error.code === "commander.help") return ExitCode.usage;
  const path = findSubcommandPath(args, program);
  const help = ["quorate", ...path.map((command) => command.name()), "--help"].join(" ");
  const longFlags = [program, ...path].flatMap(({ options }) => options.flatMap(({ long }) => long ?? []));
  const message = hideValues(error.message, args, [...longFlags, "--help"])
    .replace(/^error: /, "")
    .replace(/\s*\n\s*/g, " ")
    .replace(/[a-z][a-z0-9+]{0,30}:\/\/\S*[^\s']/gi, (url) => redactUrl(url));
  terminal.err(`quorate: ${message} (see ${help})\n`);
  await noteRejectedFlags(path, message);
  return ExitCode.usage;
}

/** Returns the longest path of known subcommands in the arguments, such as `lease grant`. */
function findSubcommandPath(args: readonly string[], program: Command): Command[] {
  const subcommand: Command[] = [];
  let current: Command = program;
  for (const word of args) {
    const child = current.commands.find((command) => command.name() === word);
    if (child === undefined) continue;
    subcommand.push(child);
    current = child;
  }
  return subcommand;
}
