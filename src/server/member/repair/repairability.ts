/**
 * Decides whether a member with damaged data starts and waits for its peers to repair it, or refuses to start. The
 * decision uses only the stored membership, because the command-line flags describe the cluster at bootstrap and are
 * outdated after a membership change or a restore.
 */
import type { Environment, MemberId } from "../../../environment.ts";
import { QuorateError } from "../../../errors.ts";
import { hasQuorum, type Membership } from "../../consensus/membership.ts";
import { corrupt, repairAdvice } from "../../persistence/errors.ts";
import { openStorage, type StorageOptions } from "../../persistence/open-storage.ts";
import { readStoredIdentity } from "../../persistence/read-directory.ts";
import { newestMembership } from "../../persistence/salvage/directory.ts";
import type { Storage } from "../../persistence/storage.ts";
import { ownHint, readTail } from "../../persistence/tail.ts";
import type { Replica } from "../../replica/interface.ts";
import { GROUP } from "../member-options.ts";

/** How a sole voter continues if the end of its log is in doubt. */
export interface SoleVoter {
  /** Whether the flags describe a new single-member cluster. Used only if no stored membership is left. */
  readonly isConfigured: boolean;
  /** Reports the possible loss, and raises the revision in the closed directory. */
  acceptLoss(): Promise<void>;
}

/**
 * Opens a data directory. If it is damaged and peers can repair it, it is opened as untrusted.
 * @throws QuorateError the errors of `openStorage`
 */
export async function openRepairable(
  environment: Environment,
  directory: string,
  options: Omit<StorageOptions, "repairable">,
  alone: SoleVoter,
): Promise<Storage> {
  const open = (repairable: boolean): Promise<Storage> =>
    openStorage(environment, directory, { ...options, repairable });
  let storage: Storage;
  try {
    storage = await open(false);
  } catch (error) {
    const isDamaged = error instanceof QuorateError && error.code === "DATA_CORRUPT";
    if (!isDamaged || !(await isRepairable(environment, directory))) throw error;
    return await open(true);
  }
  if (storage.doubt === null) return storage;
  await storage.close();

  // The tail file may be outdated here, so the log can overrule its "no".
  const { disk } = environment;
  const { identity, doubt } = storage;
  const tail = await readTail(disk, directory);
  if (tail?.isRepairable === true && ownHint(tail, identity) !== null) return await open(true);
  const membership = await newestMembership(disk, directory, identity, GROUP);
  if (membership === null ? !alone.isConfigured : hasQuorumWithout(membership, identity.memberId))
    return await open(true);
  if (membership !== null && !hasQuorum(membership, (id) => id === identity.memberId))
    throw corrupt(
      `in ${directory}, ${doubt}. This member must not vote, and the others are no quorum without it. ${repairAdvice}`,
    );
  await alone.acceptLoss();
  return await open(false);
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
