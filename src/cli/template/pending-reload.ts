/**
 * Records that the reload command has not succeeded since a destination file was replaced. The marker is an empty file,
 * `.quorate-<file>.owed`, next to the destination. Without it, a restarted process would find the contents unchanged
 * and skip the command.
 */
import { access, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { resolveTarget } from "../replace-file.ts";

/** Creates the marker. Call this before replacing the file: a crash in between causes only a harmless extra reload. */
export async function markReloadPending(destination: string): Promise<void> {
  await writeFile(await markerPath(destination), "");
}

export async function isReloadPending(destination: string): Promise<boolean> {
  const marker = await markerPath(destination);
  return await access(marker).then(
    () => true,
    () => false,
  );
}

export async function clearPendingReload(destination: string): Promise<void> {
  await rm(await markerPath(destination), { force: true });
}

async function markerPath(destination: string): Promise<string> {
  const target = await resolveTarget(destination);
  return join(dirname(target), `.quorate-${basename(target)}.owed`);
}
