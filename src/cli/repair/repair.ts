import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join, resolve, sep } from "node:path";
import type { Disk } from "../../environment.ts";
import { engines } from "../../server/consensus/engines.ts";
import { refuseEtcdData } from "../../server/member/etcd-directory.ts";
import { type Rebuilt, rebuild } from "../../server/member/repair/rebuild.ts";
import { type Salvaged, salvage } from "../../server/member/repair/salvage.ts";
import { writeMember } from "../../server/member/repair/write-member.ts";
import { corrupt } from "../../server/persistence/errors.ts";
import { HeldFileDisk } from "../../server/persistence/held-files.ts";
import { nodeEnvironment } from "../../shared/node/environment.ts";
import { defaultRevision } from "../backup/revision.ts";
import { populate } from "../backup/staging.ts";
import { usageError } from "../failure.ts";
import { findingLines, resultLines } from "./report.ts";

export interface RepairOptions {
  readonly output: string;
  readonly skipMissing: boolean;
  /** Receives the report, line by line. */
  readonly print: (line: string) => void;
}

/**
 * Rebuilds a member in `options.output`. Resolves to true if it is known to have every acknowledged write.
 * @throws QuorateError USAGE or DATA_DIR for unsuitable directories; DATA_CORRUPT if the start of the log is lost and
 * nothing was applied
 */
export async function repair(directories: readonly string[], options: RepairOptions): Promise<boolean> {
  const { output, print } = options;
  const environment = nodeEnvironment();
  const target = { directory: output, flag: "--output" };
  const inputs = distinctInputs(directories, output);
  const disk = new HeldFileDisk(environment);
  const { repaired, rebuilt } = await populate(disk, target, {
    read: () => readInputs(disk, inputs, options),
    write: async (staging, input) => ({
      ...input,
      repaired: await writeMember(environment, staging, input.salvaged, input.rebuilt, safeRevision),
    }),
  });
  for (const line of resultLines(output, repaired, rebuilt)) print(line);
  return rebuilt.isComplete;
}

function safeRevision(revision: number): number {
  const now = Date.now();
  return defaultRevision({ revision, savedAt: now }, now, null);
}

async function readInputs(
  disk: Disk,
  inputs: readonly string[],
  { skipMissing, print }: RepairOptions,
): Promise<{ readonly salvaged: Salvaged; readonly rebuilt: Rebuilt }> {
  for (const input of inputs) refuseEtcdData(input);

  const salvaged = await salvage(disk, engines, inputs);
  const rebuilt = rebuild(salvaged, { skipMissing });
  for (const line of findingLines(salvaged, rebuilt, skipMissing)) print(line);
  if (rebuilt.applied === 0) {
    const skip = rebuilt.laterEntries > 0 ? "pass --skip-missing, " : "";
    throw corrupt(
      `the start of the log is lost, so nothing was written: add other members' directories, ${skip}or restore a backup`,
    );
  }

  return { salvaged, rebuilt };
}

/** Removes duplicate directories, whose locks would conflict, and checks that the output is not inside any input. */
function distinctInputs(directories: readonly string[], output: string): string[] {
  const byRealPath = new Map<string, string>();
  for (const directory of directories) {
    const real = realPathOf(directory);
    if (`${realPathOf(output)}${sep}`.startsWith(`${real}${sep}`))
      throw usageError(`--output ${output} would change the input ${directory}: choose a directory outside it`);
    if (!byRealPath.has(real)) byRealPath.set(real, directory.replace(/(?<=.)\/+$/, ""));
  }
  return [...byRealPath.values()];
}

/** Resolves symbolic links, even if the last components of the path do not exist yet. */
function realPathOf(path: string): string {
  const absolute = resolve(path);
  const parent = dirname(absolute);
  return existsSync(absolute) || parent === absolute
    ? realpathSync(absolute)
    : join(realPathOf(parent), basename(absolute));
}
