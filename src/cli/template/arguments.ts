/** A template and its destination file, as given on the command line. */
import { existsSync, realpathSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { oneLine, usageError } from "../failure.ts";
import { compileTemplate, readTemplate } from "./compile.ts";
import { FUNCTION_NAMES } from "./functions.ts";
import type { Output } from "./renderer.ts";

export interface TemplatePair {
  readonly source: string;
  readonly destination: string;
}

/**
 * Parses `SOURCE DEST`, or one or more `SOURCE:DEST` arguments.
 * @throws usageError if an argument is malformed, a destination is repeated, or a template would be overwritten
 */
export function parsePairs(args: readonly string[]): readonly TemplatePair[] {
  const [source = "", destination = "", ...more] = args;
  const pairs =
    args.length === 2 && more.length === 0 && !args.every((arg) => arg.includes(":"))
      ? [{ source, destination }]
      : args.map(parsePair);
  const seen = new Set<string>();
  for (const pair of pairs) {
    const path = fileOf(pair.destination);
    if (seen.has(path))
      throw usageError(`${pair.destination} is the destination of two templates: use a separate file for each`);
    if (fileOf(pair.source) === path)
      throw usageError(`${pair.source} would overwrite itself: use a different destination`);
    if (pairs.some((other) => fileOf(other.source) === path)) {
      throw usageError(`${pair.destination} is a template and would be overwritten: use a different destination`);
    }
    seen.add(path);
  }
  return pairs;
}

/** Resolves a path by following symbolic links, as writing the file does. */
function fileOf(path: string): string {
  return existsSync(path) && statSync(path).isFile() ? realpathSync(path) : resolve(path);
}

function parsePair(arg: string): TemplatePair {
  const [source = "", destination = "", ...more] = arg.split(":");
  if (source === "" || destination === "" || more.length > 0) {
    throw usageError(
      `${JSON.stringify(arg)} is not a source and destination: use SOURCE DEST, or one or more SOURCE:DEST`,
    );
  }
  return { source, destination };
}

/**
 * Reads and compiles the templates.
 * @throws usageError if a template cannot be read or is invalid
 */
export function compileOutputs(pairs: readonly TemplatePair[]): readonly Output[] {
  return pairs.map(({ source, destination }) => {
    try {
      return { template: compileTemplate(source, readTemplate(source), FUNCTION_NAMES), destination };
    } catch (error) {
      throw usageError(oneLine(error));
    }
  });
}
