/** The last step in the start of a single embedded member, which needs its first write to the disk. */
import { nodeClock } from "../../../shared/node/clock.ts";
import type { Replica } from "../../replica/interface.ts";
import type { RunningMember } from "../assemble.ts";
import type { GuardedDisk } from "../disk/guarded-disk.ts";
import { unlessDiskStaysUnusable } from "../disk/start-deadline.ts";

/** Resolves when there is a leader. Rejects if the member fails, and stops it and rejects if it cannot write. */
export async function awaitLeadership(member: RunningMember, disk: GuardedDisk, dataDir: string): Promise<void> {
  const { replica } = member;
  const failure = await unlessDiskStaysUnusable(Promise.race([waitForLeader(replica), member.failed]), {
    clock: nodeClock,
    dataDir,
    isFull: () => replica.status().diskFull,
    missingPath: () => disk.missingPath,
  }).catch(async (error: unknown) => {
    // A failure to stop is a consequence of `error`.
    await member.stop({ handOver: false }).catch(() => undefined);
    throw error;
  });
  if (failure !== null) throw failure;
}

function waitForLeader(replica: Replica): Promise<null> {
  return new Promise((resolve) => {
    const check = (): void => {
      if (replica.status().engine.leader === 0n) return;
      stop();
      resolve(null);
    };
    const stop = replica.onStatusChange(check);
    check();
  });
}
