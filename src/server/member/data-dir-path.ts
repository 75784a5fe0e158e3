/** Recognizes text that was given as a data directory by mistake, before a directory is named after it. */
import { existsSync } from "node:fs";
import { wrongDirectory } from "../persistence/errors.ts";

const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/-----BEGIN/, "has the text of a key or certificate: give the path of a directory"],
  [/[\r\n]/, "has a line break: remove it"],
  [/^["']/, "starts with a quotation mark: remove the quotes from its setting"],
  [/\$\{/, "has a variable that was not expanded: write its value instead"],
  [/^~(?:[/\\]|$)/, "starts with ~, which only a shell expands: write the home directory in full"],
];

/** Returns null if the directory exists or may be created. The message omits the path, which may be a secret. */
export function dataDirPathProblem(path: string): string | null {
  const mistake = MISTAKES.find(([pattern]) => pattern.test(path))?.[1];
  return mistake === undefined || existsSync(path) ? null : `the path of the new data directory ${mistake}`;
}

/** @throws QuorateError DATA_DIR */
export function checkDataDirPath(path: string): void {
  const problem = dataDirPathProblem(path);
  if (problem !== null) throw wrongDirectory(problem);
}
