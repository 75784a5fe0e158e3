/** Seals a data directory by replacing its identity file, in one rename under the directory lock. */
import { chmod, chown, stat } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";
import type { Disk } from "../../environment.ts";
import { isBusy } from "../../server/persistence/errors.ts";
import { readSealedIdentity, writeIdentityFile } from "../../server/persistence/identity.ts";
import { readIdentityDespiteSeal } from "../../server/persistence/read-directory.ts";
import { nodeDisk } from "../../shared/node/disk.ts";
import type { Seal } from "../../shared/wire/seal.ts";
import { callError, oneLine } from "../failure.ts";
import { requireSameMove } from "./same-move.ts";

/** Returns null if the directory is not sealed, or does not exist. */
export async function readDirectorySeal(directory: string): Promise<Seal | null> {
  return (await readSealedIdentity(nodeDisk, directory))?.seal ?? null;
}

/** Seals a directory that no process has open, or updates the seal of the same move. */
export async function sealDirectory(directory: string, seal: Seal): Promise<void> {
  await replaceSeal(directory, seal);
}

/** Returns the seal that it has removed, if any. */
export async function unsealDirectory(directory: string): Promise<Seal | null> {
  await readIdentityDespiteSeal(nodeDisk, directory);
  return (await readDirectorySeal(directory)) === null ? null : await replaceSeal(directory, null);
}

async function replaceSeal(directory: string, seal: Seal | null): Promise<Seal | null> {
  const identity = await readIdentityDespiteSeal(nodeDisk, directory);
  const lock = await lockDirectory(directory, seal === null ? "unseal" : "seal");
  try {
    const found = await readDirectorySeal(directory);
    if (seal !== null) requireSameMove(directory, found, seal);
    await writeIdentityFile(ownerKeepingDisk, directory, identity, seal);
    return found;
  } finally {
    await lock.release();
  }
}

const LOCK_ATTEMPTS = 10;
const LOCK_RETRY_MS = 100;

/** A process that keeps trying to open a sealed directory holds its lock for a moment each time. */
async function lockDirectory(directory: string, action: string): ReturnType<Disk["lock"]> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await nodeDisk.lock(directory, { keepStale: true });
    } catch (error) {
      const failure = `cannot ${action} ${directory}`;
      if (!isBusy(error)) throw callError(`${failure}: ${oneLine(error)}; run the command as its owner`);
      // The lock's own error advises sharing the directory, which does not help here.
      if (attempt === LOCK_ATTEMPTS)
        throw callError(`${failure}, which is open: stop every process that uses it first`);
      await setTimeout(LOCK_RETRY_MS);
    }
  }
}

/** The application must still be able to read a file that root has replaced. */
const ownerKeepingDisk: Pick<Disk, "open" | "rename" | "syncDirectory"> = {
  open: (...parameters) => nodeDisk.open(...parameters),
  syncDirectory: (path) => nodeDisk.syncDirectory(path),
  async rename(from, to) {
    const replaced = await stat(to).catch(() => null);
    if (replaced !== null && process.getuid?.() === 0) await chown(from, replaced.uid, replaced.gid);
    if (replaced !== null) await chmod(from, replaced.mode);
    await nodeDisk.rename(from, to);
  },
};
