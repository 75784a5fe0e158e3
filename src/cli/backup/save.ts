/** Writes a backup file from a running cluster, a data directory or another `Source`. */

import type { FileHandle } from "node:fs/promises";
import type { Store } from "../../client/connection/store.ts";
import { bytes } from "../../client/kv/codec.ts";
import { Kv } from "../../client/kv/kv.ts";
import { prefixRange, rangeRequest } from "../../client/kv/requests.ts";
import { exportedState } from "../../server/member/services/backup.ts";
import type { Keyspace } from "../../server/state-machine/keyspace.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import { replaceFile } from "../replace-file.ts";
import { BackupWriter, type ClusterState, type SavedKey } from "./format.ts";
import { leasesOf } from "./key-layouts.ts";
import { clusterStateOf } from "./users.ts";

const CHUNK_CHARACTERS = 1 << 20;
const PAGE_BYTES = 1 << 20;
const CONCURRENT_LOOKUPS = 100;

export interface Source {
  readonly revision: number;
  readonly state: ClusterState;
  keys(): AsyncIterable<SavedKey> | Iterable<SavedKey>;
  /** Returns each lease's remaining TTL in seconds, or null if the lease no longer exists. */
  ttlsOf(leases: readonly LeaseId[]): Promise<readonly (number | null)[]>;
}

export interface Saved {
  readonly keys: number;
  /** How many of the keys are attached to a lease. */
  readonly leased: number;
  readonly revision: number;
  readonly users: number;
  readonly roles: number;
}

export async function clusterSource(store: Store, state: ClusterState): Promise<Source> {
  const kv = Kv.on(store).of(bytes);
  const { revision } = await kv.if().commit();
  return {
    revision,
    state,
    async *keys() {
      for await (const entry of kv.range({ prefix: "" }, { revision })) {
        const { keyBytes, value, lease, version, createRevision, revision: modRevision } = entry;
        yield { key: byteString(keyBytes), value: byteString(value), lease, version, createRevision, modRevision };
      }
    },
    async ttlsOf(leases) {
      const states = await Promise.all(leases.map((id) => store.leaseState(id, false)));
      // Add one second, because the store rounds the remaining TTL down.
      return states.map(({ ttlSeconds: ttl, grantedTtlSeconds }) =>
        ttl < 0 ? null : Math.min(ttl + 1, grantedTtlSeconds),
      );
    },
  };
}

export function keyspaceSource(keyspace: Keyspace): Source {
  return {
    revision: keyspace.revision,
    state: clusterStateOf(exportedState(keyspace)),
    *keys() {
      const { key, rangeEnd } = prefixRange("");
      for (const { kvs } of keyspace.pages(rangeRequest(key, { rangeEnd }), PAGE_BYTES)) yield* kvs;
    },
    async ttlsOf(ids) {
      const leases = ids.map((id) => keyspace.leases.get(id));
      return leases.map((lease) => (lease === null ? null : lease.remainingTtl || lease.ttl));
    },
  };
}

export async function save(path: string, source: Source, incomplete = false): Promise<Saved> {
  const saved = Promise.withResolvers<Saved>();
  await replaceFile(path, {
    // The file contains all values and password hashes, so only its owner may read it.
    mode: 0o600,
    write: async (file) => saved.resolve(await writeBackup(file, source, incomplete)),
  });
  return await saved.promise;
}

export async function writeBackup(
  file: Pick<FileHandle, "writeFile">,
  source: Source,
  incomplete = false,
): Promise<Saved> {
  const { revision, state } = source;
  const writer = new BackupWriter();
  let leased = 0;
  const leases = new Set<LeaseId>();
  let text = writer.head(revision, state, { savedAt: Date.now(), ...(incomplete && { incomplete }) });
  for await (const saved of source.keys()) {
    if (saved.lease !== 0n) leased++;
    for (const id of leasesOf(saved)) leases.add(id);
    text += writer.key(saved);
    if (text.length < CHUNK_CHARACTERS) continue;
    await file.writeFile(text);
    text = "";
  }
  await file.writeFile(text);
  for await (const lines of leaseLines(writer, source, [...leases])) await file.writeFile(lines);
  await file.writeFile(writer.end());
  return { keys: writer.keys, leased, revision, users: state.users.length, roles: state.roles.length };
}

async function* leaseLines(
  writer: BackupWriter,
  source: Source,
  ids: readonly LeaseId[],
): AsyncGenerator<string, void, undefined> {
  for (let at = 0; at < ids.length; at += CONCURRENT_LOOKUPS) {
    const some = ids.slice(at, at + CONCURRENT_LOOKUPS);
    const ttls = await source.ttlsOf(some);
    yield some.map((id, index) => (typeof ttls[index] === "number" ? writer.lease(id, ttls[index]) : "")).join("");
  }
}
