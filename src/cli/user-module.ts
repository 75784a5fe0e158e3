/** Loads a JavaScript or TypeScript file that the user names on the command line. */
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { isError } from "../errors.ts";
import { oneLine, usageError } from "./failure.ts";

type Exports = Readonly<Record<string, unknown>>;

let imported = false;

/** Whether user code has run in this process, and may have left connections or timers open. */
export function hasRunUserCode(): boolean {
  return imported;
}

/**
 * Imports `file` and returns its exports, which include `default`.
 * @param expected what the file should export, for the error message
 * @throws QuorateError `USAGE` if the file cannot be run or has no default export
 */
export async function exportsOf(file: string, expected: string): Promise<Exports> {
  const url = pathToFileURL(resolve(file)).href;
  let module: Exports;
  imported = true;
  try {
    module = (await import(url)) as Exports;
  } catch (error) {
    const isSyntax = isError(error) && error.name === "SyntaxError";
    const location = isSyntax ? await (await import("./syntax-location.ts")).syntaxLocation(error, url) : null;
    throw usageError(`${file} cannot be loaded (${oneLine(error)})${location === null ? "" : ` at ${location}`}`);
  }
  // Compilers mark an ES module that they convert to CommonJS. Node ignores the mark, and nests its exports in `default`.
  const inner = Object(module["default"]) as Exports;
  if (inner["__esModule"] === true && inner["default"] !== undefined)
    return { ...module, ...inner, default: inner["default"] };
  if (module["default"] === undefined) throw usageError(`${file} has no default export: export ${expected}`);
  return module;
}
