/**
 * Decides whether a member with damaged data starts and waits for its peers to repair it, or refuses to start. The
 * decision uses only the stored membership, because the command-line flags describe the cluster at bootstrap and are
 * outdated after a membership change or a restore.
 */
import type { Environment, MemberId } from "../../../environment.ts";
import { QuorateError } from "../../../errors.ts";
import { hasQuorum, type Membership } from "../../consensus/membership.ts";
import { openStorage, type StorageOptions } from "../../persistence/open-storage.ts";
import { readStoredIdentity } from "../../persistence/read-directory.ts";
import { newestMembership } from "../../persistence/salvage/directory.ts";
import type { Storage } from "../../persistence/storage.ts";
import { readTail } from "../../persistence/tail.ts";
import type { Replica } from "../../replica/interface.ts";
import { GROUP } from "../member-options.ts";

/**
 * Opens a data directory. If it is damaged and peers can repair it, it is opened as untrusted.
 * @throws QuorateError the errors of `openStorage`
 */
export async function openRepairable(
  environment: Environment,
  directory: string,
  options: Omit<StorageOptions, "repairable">,
): Promise<Storage> {
  try {
    return await openStorage(environment, directory, { ...options, repairable: false });
  } catch (error) {
    const isDamaged = error instanceof QuorateError && error.code === "DATA_CORRUPT";
    if (!isDamaged || !(await isRepairable(environment, directory))) throw error;
    return await openStorage(environment, directory, { ...options, repairable: true });
  }
}

/**
 * Records whether peers can repair this member. The flag is stored outside the log and the snapshot, because damage can
 * make the membership unreadable in both.
 */
export function trackRepairability(replica: Replica, storage: Storage): void {
  const record = (): void => {
    const { untrusted, membership } = replica.status().engine;
    // An untrusted member knows only the membership from before the damage.
    if (!untrusted) storage.recordRepairable(hasQuorumWithout(membership, replica.memberId));
  };
  replica.onStatusChange(record);
  record();
}

async function isRepairable({ disk }: Environment, directory: string): Promise<boolean> {
  const recorded = (await readTail(disk, directory))?.isRepairable;
  if (recorded !== undefined) return recorded;
  const identity = await readStoredIdentity(disk, directory);
  const membership = await newestMembership(disk, directory, identity, GROUP);
  return membership !== null && hasQuorumWithout(membership, identity.memberId);
}

/**
 * Returns true if the other members can form a quorum. A leader trusts a damaged member again only after a quorum that
 * excludes that member has confirmed its leadership.
 */
function hasQuorumWithout(membership: Membership, self: MemberId): boolean {
  return hasQuorum(membership, (id) => id !== self);
}
