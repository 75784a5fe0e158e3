/** Writes a backup file from a running cluster or from a data directory. */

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
  /** Returns the lease's remaining TTL in seconds, or null if the lease no longer exists. */
  ttlOf(lease: LeaseId): Promise<number | null>;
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
      for await (const { keyBytes, value, lease, version, createRevision } of kv.range({ prefix: "" }, { revision }))
        yield { key: byteString(keyBytes), value: byteString(value), lease, version, createRevision };
    },
    async ttlOf(lease) {
      const { ttlSeconds, grantedTtlSeconds } = await store.leaseState(lease, false);
      // Add one second, because the store rounds the remaining TTL down.
      return ttlSeconds < 0 ? null : Math.min(ttlSeconds + 1, grantedTtlSeconds);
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
    async ttlOf(id) {
      const lease = keyspace.leases.get(id);
      return lease === null ? null : lease.remainingTtl || lease.ttl;
    },
  };
}

export async function save(path: string, source: Source, incomplete = false): Promise<Saved> {
  const { revision, state } = source;
  const writer = new BackupWriter();
  let leased = 0;
  await replaceFile(path, {
    // The file contains all values and password hashes, so only its owner may read it.
    mode: 0o600,
    async write(file) {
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
    },
  });
  return { keys: writer.keys, leased, revision, users: state.users.length, roles: state.roles.length };
}

async function* leaseLines(
  writer: BackupWriter,
  source: Source,
  ids: readonly LeaseId[],
): AsyncGenerator<string, void, undefined> {
  for (let at = 0; at < ids.length; at += CONCURRENT_LOOKUPS) {
    const lookups = ids.slice(at, at + CONCURRENT_LOOKUPS).map(async (id) => ({ id, ttl: await source.ttlOf(id) }));
    yield (await Promise.all(lookups)).map(({ id, ttl }) => (ttl === null ? "" : writer.lease(id, ttl))).join("");
  }
}
