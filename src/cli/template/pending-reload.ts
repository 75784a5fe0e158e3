/**
 * A command that has not succeeded since a file was replaced. An empty file beside that one says so, for the process that comes
 * after this one: it finds nothing new in the text, and would not run the command.
 */
import { access, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { resolveTarget } from "../replace-file.ts";

/** Before the file is replaced: to run the command once too often does no harm. */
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
