/** Opens the file set of a `files` subcommand, and maps its failures to exit codes. */
import type { Command } from "commander";
import type { Files } from "../../client/files/files.ts";
import { QuorateError } from "../../errors.ts";
import { searchPeersIn } from "../../shared/node/peer-dependency.ts";
import { asUsageError, type CommandContext, withQuorate } from "../client-options.ts";
import { ExitCode, ExitWith, exitCodeOfSignal, oneLine } from "../failure.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { storageOf } from "./storages.ts";

export interface FilesContext extends CommandContext {
  readonly files: Files;
  /** Aborted by Ctrl-C, so that temporary files are removed before the process exits. */
  readonly signal: AbortSignal;
}

const EXIT_CODES: Readonly<Record<string, ExitCode>> = {
  DATA_CORRUPT: ExitCode.damaged,
  CONFLICT: ExitCode.conflict,
  UNAVAILABLE: ExitCode.unavailable,
};

export async function withFiles(
  terminal: Terminal,
  command: Command,
  name: string,
  run: (context: FilesContext) => Promise<void>,
): Promise<void> {
  using interrupt = new Interrupt();
  const { signal } = interrupt;
  // Remove the signal handlers after the first signal, so that a second one ends the process even if a system call is
  // blocked.
  signal.addEventListener("abort", () => interrupt[Symbol.dispose]());
  searchPeersIn(process.cwd());
  try {
    const storage = command.opts<{ storage?: string[] }>().storage?.map(storageOf);
    await withQuorate(terminal, command, { signal }, ({ q, ...surroundings }) =>
      run({ ...surroundings, signal, files: q.files(name, storage && { storage }) }),
    );
  } catch (error) {
    const code = error instanceof QuorateError ? error.code : "";
    if (interrupt.first !== null && code !== "OUTCOME_UNKNOWN") throw new ExitWith(exitCodeOfSignal(interrupt.first));
    const exitCode = EXIT_CODES[code];
    throw exitCode === undefined ? asUsageError(error) : failure(exitCode, error);
  }
}

export function failure(code: ExitCode, reason: unknown): ExitWith {
  return new ExitWith(code, `Error: ${oneLine(reason)}`);
}

export function noSuchFile(files: Files, path: string): ExitWith {
  const message = `the file set ${JSON.stringify(files.name)} has no file ${JSON.stringify(path)}; see quorate files ls`;
  return failure(ExitCode.absent, message);
}
