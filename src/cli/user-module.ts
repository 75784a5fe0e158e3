/** Loads a JavaScript or TypeScript file that the user names on the command line. */
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { oneLine, usageError } from "./failure.ts";

let imported = false;

/** Whether user code has run in this process, and may have left connections or timers open. */
export function hasRunUserCode(): boolean {
  return imported;
}

/**
 * Imports `file` and returns its default export.
 * @param expected what the file should export, for the error message
 * @throws QuorateError `USAGE` if the file cannot be run or has no default export
 */
export async function defaultExportOf(file: string, expected: string): Promise<unknown> {
  let module: { readonly default?: unknown };
  imported = true;
  try {
    module = (await import(pathToFileURL(resolve(file)).href)) as typeof module;
  } catch (error) {
    const { code } = error as { readonly code?: string };
    const hint =
      code === "ERR_UNKNOWN_FILE_EXTENSION"
        ? ": TypeScript requires Node 22.18 or later; upgrade, or compile it to JavaScript"
        : "";
    throw usageError(`${file} cannot be loaded${hint} (${oneLine(error)})`);
  }
  if (module.default === undefined) throw usageError(`${file} has no default export: export ${expected}`);
  return module.default;
}
