/** A backup or snapshot that lacks data is saved, but replaces no file, and its command fails. */
import { existsSync } from "node:fs";
import { callError } from "../failure.ts";

export interface Shortfall {
  /** What is missing, and why. */
  readonly problem: string;
  /** A sentence without its full stop. */
  readonly remedy: string;
}

/**
 * Calls `save` with `path`. With a shortfall, it uses `path.partial` if `path` exists, and throws afterwards.
 * @throws QuorateError CALL naming the shortfall and the file that was written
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
