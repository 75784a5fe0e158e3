/** Writes a rebuilt state as the data directory of a single-member cluster. */
import { randomBytes } from "node:crypto";
import type { Environment } from "../../../environment.ts";
import type { StorageIdentity } from "../../persistence/storage.ts";
import type { Member } from "../../state-machine/members.ts";
import { setCoordinatorLogAside } from "../coordinator-log.ts";
import { raiseRevision, seedStorage, soleMemberState } from "../seed-storage.ts";
import type { Rebuilt } from "./rebuild.ts";
import type { Salvaged } from "./salvage.ts";

/** Used if the member's own membership record is lost. Equals the default of `--initial-advertise-peer-urls`. */
const DEFAULT_PEER_URL = "http://localhost:2380";

export interface RepairedMember {
  readonly identity: StorageIdentity;
  readonly member: Member;
}

/**
 * Writes the repaired data directory. The member keeps the ID of the first salvaged directory. It cannot rejoin the old
 * members, because its votes may be lost.
 *
 * If writes may be missing, clients must not trust their cached state. As after a snapshot restore, the cluster then
 * gets a new ID, and the revision that `safeRevision` returns, and its undecided transactions stay in doubt.
 * @throws QuorateError the errors of `seedStorage`
 */
export async function writeMember(
  environment: Environment,
  directory: string,
  { identity: old, engine }: Salvaged,
  { keyspace, next, isComplete }: Rebuilt,
  safeRevision: (revision: number) => number,
): Promise<RepairedMember> {
  const { random } = environment;
  const id = old.memberId;
  const known = keyspace.members.get(id) ?? { id, name: "", clientUrls: [], peerUrls: [DEFAULT_PEER_URL] };
  const member = { ...known, isLearner: false };
  const identity = isComplete ? old : { ...old, clusterId: random.uint64() || 1n };
  if (!isComplete) {
    setCoordinatorLogAside(keyspace);
    raiseRevision(keyspace, safeRevision(keyspace.revision));
  }
  const state = soleMemberState(keyspace.members, member, random);
  const seed = { engine: engine.kind, keyspace, position: next, state, secret: randomBytes(32).toString("base64url") };
  await seedStorage(environment, directory, { identity }, async () => seed);
  return { identity, member };
}
