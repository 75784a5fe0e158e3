/**
 * Handles a backup or snapshot with missing data: it is saved without replacing an existing file, and the command
 * fails.
 */
import { existsSync } from "node:fs";
import { callError } from "../failure.ts";

export interface Shortfall {
  /** Describes the missing data and the cause. */
  readonly problem: string;
  /** What the user should do, as a sentence without the final period. */
  readonly remedy: string;
}

/**
 * Calls `save` with `path`. If data is missing, throws after saving, and never overwrites a file: if `path` exists,
 * saves to the first unused name of `path.partial`, `path.partial-2` and so on.
 * @throws QuorateError CALL naming the missing data and the file that was written
 */
export async function saveUnlessIncomplete<Saved extends { readonly keys: number }>(
  path: string,
  shortfall: Shortfall | null,
  save: (path: string) => Promise<Saved>,
): Promise<Saved> {
  if (shortfall === null) return await save(path);
  let unused = path;
  for (let n = 1; existsSync(unused); n++) unused = `${path}.partial${n === 1 ? "" : `-${n}`}`;
  const { keys } = await save(unused);
  const unchangedNote = unused === path ? "" : `, and ${path} is unchanged`;
  throw callError(
    `${shortfall.problem}. The incomplete data (keys: ${keys}) is in ${unused}${unchangedNote}. ${shortfall.remedy}`,
  );
}

export function incompleteWarning(path: string): string {
  return `${path} is incomplete: some of the cluster's data could not be read when it was saved`;
}
