/**
 * What an unsuccessful `snapshot restore` or `repair` leaves behind, so that the next start does not bootstrap an empty
 * cluster in silence.
 *
 * An interrupted command leaves its staging directory, and a member refuses to start there. A restore that rejected its
 * input leaves a note, which a member only reports: a first-boot script may try a restore and fall back to a bootstrap.
 */
import type { Disk, Logger } from "../../environment.ts";
import { isDenied, isMissing, wrongDirectory } from "./errors.ts";
import { identityName } from "./identity.ts";
import { tailName } from "./tail.ts";
import { readWhole } from "./whole-file.ts";

/** The staging directory in which `snapshot restore` and `repair` write their files before moving them into place. */
export const stagingName = "quorate-restore.tmp";
const MAX_NOTE_BYTES = 4096;

/** Returns null if the directory does not exist. */
export async function listIfPresent(disk: Disk, directory: string): Promise<string[] | null> {
  try {
    return await disk.list(directory);
  } catch (error) {
    if (isMissing(error)) return null;
    throw error;
  }
}

/** @param names the entries of the directory */
export async function isUnfinishedRestore(disk: Disk, directory: string, names: readonly string[]): Promise<boolean> {
  if (!names.includes(stagingName) || names.includes(identityName)) return false;
  // The identity moves last. If it has left the staging directory, the restore finished and the file was lost later.
  return !names.includes(tailName) || (await hasStagedIdentity(disk, directory));
}

export async function hasStagedIdentity(disk: Disk, directory: string): Promise<boolean> {
  return (await listIfPresent(disk, `${directory}/${stagingName}`))?.includes(identityName) === true;
}

/** @throws QuorateError DATA_DIR */
export async function refuseUnfinishedRestore(disk: Disk, directory: string, names: readonly string[]): Promise<void> {
  if (!(await isUnfinishedRestore(disk, directory, names))) return;
  throw wrongDirectory(
    `${directory} holds an unfinished restore, repair or move: run the same quorate snapshot restore, quorate repair or quorate move again. To start without that data, choose another directory`,
  );
}

/** The note is beside the directory, because scripts skip the restore if the directory exists or is not empty. */
function notePath(directory: string): string {
  return `${directory.replace(/[\\/]+$/, "")}.quorate-restore.failed`;
}

export async function writeFailureNote(disk: Disk, directory: string, text: string): Promise<void> {
  const file = await disk.open(notePath(directory), "write");
  try {
    await file.truncate(0);
    await file.writeAndSync([Buffer.from(`${text}\n`).subarray(0, MAX_NOTE_BYTES)], 0);
  } finally {
    await file.close();
  }
}

/** A note that cannot be removed does no harm, because only a bootstrap reads it. */
export async function removeFailureNote(disk: Disk, directory: string): Promise<void> {
  await disk.remove(notePath(directory)).catch(() => undefined);
}

/** Logs that an empty cluster is being bootstrapped: as an error if a restore into the directory has failed. */
export async function reportEmptyBootstrap(disk: Disk, logger: Logger, directory: string): Promise<void> {
  const event = `${directory} has no data: bootstrapping a member of a new, empty cluster without authentication`;
  const note = await readNote(disk, notePath(directory));
  if (note === null) return logger.info({ directory }, event);
  logger.error(
    { directory },
    `${event}, although a restore into it failed (${note}). If you need that data, stop the members and repeat the command with new data directories`,
  );
  await removeFailureNote(disk, directory);
}

async function readNote(disk: Disk, path: string): Promise<string | null> {
  try {
    return (await readWhole(disk, path, MAX_NOTE_BYTES)).toString().trim();
  } catch (error) {
    // The restore may have run as another user.
    return isDenied(error) ? `${path} has the reason, but this user cannot read it` : null;
  }
}
