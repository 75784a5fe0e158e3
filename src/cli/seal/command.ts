/** The `unseal` subcommand. */
import type { Command } from "commander";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, createCommandContext } from "../client-options.ts";
import { dataDirOf, postgresOf } from "../client-settings.ts";
import { setHelp } from "../commands/help.ts";
import { usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import type { Seal } from "./index.ts";

export function addUnseal(program: Command, terminal: Terminal): void {
  const command = program.command("unseal").option("--data-dir <path>", "the sealed data directory");
  setHelp(
    command,
    "Make the source of quorate move writable again. If the move had finished, work that the target has done since will repeat.",
    ["quorate unseal --data-dir ./data", "quorate unseal --endpoints postgres://admin@127.0.0.1/shop"],
  );
  addClientOptions(command).action(async () => {
    const { print } = createCommandContext(terminal, command);
    const postgres = postgresOf(command, terminal);
    const store = postgres?.text ?? dataDirOf(command);
    if (store === null)
      throw usageError("unseal needs --data-dir, or a postgres:// URL in --endpoints: a cluster is never sealed");
    const { unsealDirectory, unsealPostgres } = await import("./index.ts");
    const report = (message: string): void => terminal.err(`quorate: ${message}\n`);
    const seal = await (postgres === null ? unsealDirectory(store) : unsealPostgres(postgres, { report }));
    if (seal !== null) report(`warning: ${warningFor(seal)}`);
    print({
      plain: () => byteStringOfText(seal === null ? `${store} is not sealed\n` : `unsealed ${store}\n`),
      table: () => table(["STORE", "RESULT"], [[store, seal === null ? "not sealed" : "unsealed"]]),
      json: () => ({ store, removedSeal: seal && { ...seal } }),
    });
  });
}

function warningFor({ target, isFinished }: Seal): string {
  return isFinished
    ? `the move to ${target} had finished. Work that was done there will repeat here, its writes are missing here, and fencing tokens here are lower. Stop every process that uses it. To keep its data, move it to an empty store instead of using this one`
    : `${target} may hold a copy from the unfinished move: do not use it, because its work would run twice`;
}
