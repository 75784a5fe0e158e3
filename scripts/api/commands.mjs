// Lists the commands and flags of the CLI, from the program that parses them.
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Command } from "commander";

/** Stands for the flags that most commands share, which are listed once. */
const CLIENT_FLAGS = "(client)";

/** @param {string} root a checkout */
export async function commandLines(root) {
  const load = (path) => import(pathToFileURL(join(root, "src", "cli", path)).href);
  const { createProgram } = await load("program.ts");
  const { addClientOptions } = await load("client-settings.ts");
  const { flags } = await load("serve/flags.ts");
  const program = await createProgram({ env: {}, out() {}, err() {} });
  const serverFlags = flags.flatMap(({ name, kind }) => withChoices(`flag quorate serve --${name}`, kind.values));
  const client = new Command();
  addClientOptions(client);
  const clientFlags = client.options;
  const ofClients = clientFlags.flatMap((option) => flagLines(option, CLIENT_FLAGS));
  return [...linesOf(program, program.name(), clientFlags), ...ofClients, ...serverFlags];
}

function linesOf(command, path, clientFlags) {
  const isAmong = (options) => (option) => options.some(({ flags }) => flags === option.flags);
  const isClient = clientFlags.every(isAmong(command.options));
  const own = command.options.filter((option) => !isClient || !isAmong(clientFlags)(option));
  const names = command.aliases().map((alias) => `command ${path} (alias ${alias})`);
  // Only the number of arguments matters to a script, so their names are left out.
  const usage = command.registeredArguments.map(({ required, variadic }) => {
    const word = variadic ? "ARG..." : "ARG";
    return required ? ` ${word}` : ` [${word}]`;
  });
  return [
    `command ${path}${usage.join("")}`,
    ...names,
    ...(isClient ? [`flag ${path} ${CLIENT_FLAGS}`] : []),
    ...own.flatMap((option) => flagLines(option, path)),
    ...command.commands.flatMap((child) => linesOf(child, `${path} ${child.name()}`, clientFlags)),
  ];
}

function flagLines({ short, long, required, mandatory, argChoices }, path) {
  return [short, long]
    .filter((name) => name !== undefined)
    .flatMap((name) =>
      withChoices(`flag ${path} ${name}${required ? " VALUE" : ""}${mandatory ? " (required)" : ""}`, argChoices),
    );
}

const withChoices = (line, choices = []) => [line, ...choices.map((choice) => `${line} = ${choice}`)];
