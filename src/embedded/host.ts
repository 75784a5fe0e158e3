/**
 * Hosts the member of a shared data directory.
 *
 * Processes compete for a lock on the private folder, so that only the winner starts a thread. The member then takes
 * the data directory's own lock as usual, which also excludes processes that do not use shared mode.
 */

import { isBusy } from "../server/persistence/errors.ts";
import { claimDirectory, lockDirectory } from "../shared/node/directory-lock.ts";
import { ForeignClaim, UnreachableOwner } from "../shared/node/lock/errors.ts";
import { exists } from "../shared/node/lock/liveness.ts";
import { folderOf, publishAddress, savedSettings, saveSettings, socketAddress } from "./folder.ts";
import { MemberThread } from "./member-thread.ts";
import { type EmbeddedMemberOptions, memberOptions } from "./options.ts";

export interface Host {
  readonly thread: MemberThread;
  /** Stops the member and lets another process take over. */
  stop(): Promise<void>;
}

const running = new Set<MemberThread>();

/**
 * Finishes the socket requests in flight when the host exits. Otherwise other processes' writes would have an unknown
 * outcome.
 */
function drainAll(): void {
  for (const thread of running) thread.drainSocketSync();
}

/**
 * Starts the member in this process, unless another process holds the host lock.
 * @param settings the member's options, or null to use those of the last host
 * @returns null if another process is the host, or is about to be
 * @throws DiskError EBUSY if a process has the directory open without sharing it; the errors of `MemberThread.start`
 */
export async function tryHosting(
  dataDir: string,
  settings: EmbeddedMemberOptions | null,
  signal: AbortSignal,
): Promise<Host | null> {
  const lock = await claimDirectory(folderOf(dataDir), { isAdvisory: true }).catch((error: unknown) => {
    if (error instanceof UnreachableOwner) throw new UnreachableOwner(dataDir, error.pid);
    // Another user's host that still runs may be a short command, which is worth waiting for.
    if (error instanceof ForeignClaim && !exists(error.pid)) throw new ForeignClaim(dataDir, error.pid);
    if (isBusy(error)) return null;
    throw error;
  });
  if (lock === null) return null;
  const cleanUp = [(): Promise<void> => lock.release()];
  const stop = async (): Promise<void> => {
    for (const undo of cleanUp.splice(0).reverse()) await undo();
  };
  try {
    // Probe the data directory's lock before starting a thread. A failed attempt must be cheap, because the processes
    // that share the directory retry until it is free.
    await (await lockDirectory(dataDir)).release();
    const address = await socketAddress(dataDir);
    cleanUp.push(() => address.close());
    await publishAddress(dataDir, address);
    const options = memberOptions({ ...(settings ?? (await savedSettings(dataDir))), dataDir });
    const thread = await MemberThread.start(options, signal, address.path);
    if (running.add(thread).size === 1) process.on("exit", drainAll);
    cleanUp.push(async () => {
      await thread.stop();
      running.delete(thread);
      if (running.size === 0) process.off("exit", drainAll);
    });
    if (settings !== null) await saveSettings(dataDir, settings);
    return { thread, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
