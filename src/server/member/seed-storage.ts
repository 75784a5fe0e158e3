/**
 * Initializes a member's storage from a given state with a new membership. Used by `snapshot restore`, `repair` and
 * --force-new-cluster.
 */
import type { Environment, Random } from "../../environment.ts";
import type { Position } from "../consensus/engine.ts";
import type { EngineKind } from "../consensus/engines.ts";
import { emptyMembership } from "../consensus/membership.ts";
import { diskFull } from "../persistence/errors.ts";
import { openStorage, type StorageOptions } from "../persistence/open-storage.ts";
import type { Storage } from "../persistence/storage.ts";
import { withSecret } from "../state-machine/auth/change.ts";
import { type Command, clusterCommand } from "../state-machine/command.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { Member, MemberRegistry } from "../state-machine/members.ts";
import type { ImageState } from "../state-machine/snapshot-writer.ts";
import { GROUP } from "./member-options.ts";

const CHUNK_BYTES = 1 << 20;

export interface Seed {
  readonly engine: EngineKind;
  readonly keyspace: Keyspace;
  /** The log position of the seed. Must be later than every position in the storage. */
  readonly position: Position;
  /**
   * Replaces the secret that signs login tokens. A new cluster needs a new secret, because its data may lack the
   * changes that revoked old tokens.
   */
  readonly secret?: string;
  /** Replaces these parts of the keyspace. All members become voters. */
  readonly state: Pick<ImageState, "members"> & Partial<ImageState>;
}

/** Returns a seed state in which `self` is the only member and all other members are permanently excluded. */
export function soleMemberState(members: MemberRegistry, self: Member, random: Random): Seed["state"] {
  const known = [...members.removed(), ...members.list().map(({ id }) => id)];
  return {
    members: [self],
    removedMembers: known.filter((id) => id !== self.id),
    // A new bootstrap ID also excludes old members that this member does not know of. Members that support only command
    // format 1 have no bootstrap ID, so `requiredFormat` excludes them.
    bootstrapId: random.uint64() || 1n,
    requiredFormat: Math.max(2, members.requiredFormat),
  };
}

/** Raises the revision of a seed's keyspace, which also compacts its history. */
export function raiseRevision(keyspace: Keyspace, revision: number): void {
  applyDespiteAlarms(keyspace, { type: "bumpRevision", revision });
}

/** Applies a command to a seed's keyspace. An active alarm would reject it. */
export function applyDespiteAlarms(keyspace: Keyspace, command: Command): void {
  const alarms = keyspace.alarms.list();
  for (const alarm of alarms) keyspace.apply(clusterCommand({ type: "alarm", action: "deactivate", ...alarm }));
  const result = keyspace.apply(clusterCommand(command));
  if (result.type === "error") throw result.error;
  for (const alarm of alarms) keyspace.apply(clusterCommand({ type: "alarm", action: "activate", ...alarm }));
}

/**
 * Opens a data directory and writes the seed that `plan` returns, if any. Publishing the snapshot is the atomic step:
 * recovery discards a log that lacks the position of the newest snapshot.
 * @throws QuorateError DISK_FULL, or any error that `openStorage` throws
 */
export async function seedStorage(
  environment: Environment,
  directory: string,
  options: Pick<StorageOptions, "identity" | "segmentBytes">,
  plan: (storage: Storage) => Promise<Seed | null>,
): Promise<void> {
  let isDurable = false;
  let failure: Error | null = null;
  const storage = await openStorage(environment, directory, {
    ...options,
    repairable: false,
    events: {
      durable: () => {
        isDurable = true;
      },
      full: () => undefined,
      failed: (error) => {
        failure = error;
      },
    },
  });
  try {
    const seed = await plan(storage);
    if (seed === null) return;
    await write(storage, seed);
  } finally {
    await storage.close();
  }
  if (!isDurable)
    throw failure ?? diskFull(`not enough disk space in ${directory}; free some space and try again`, undefined);
}

async function write(storage: Storage, { engine, keyspace, position, state, secret }: Seed): Promise<void> {
  const voters = state.members.map(({ id }) => id).sort((a, b) => (a < b ? -1 : 1));
  const snapshot = { ...position, membership: { ...emptyMembership, voters } };
  // The genesis state is sufficient here, because on startup the engine raises its saved epoch to the snapshot's epoch.
  const initial = engine.genesis(snapshot.membership, new Uint8Array(0));
  const group = storage.group(GROUP);
  const writer = await group.beginSnapshot(snapshot);
  const replace = (old: ImageState): ImageState => ({
    ...old,
    auth: withSecret(old.auth, secret ?? keyspace.auth.secret),
    ...state,
  });
  try {
    for (const chunk of keyspace.freeze().chunks(CHUNK_BYTES, replace)) await writer.write(chunk);
  } catch (error) {
    await writer.abort();
    throw error;
  }
  await writer.commit();
  group.write({ number: 1, snapshot, truncateFrom: null, entries: [], state: initial.state });
}
