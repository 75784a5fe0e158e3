/** Reads what operators ask about a store. */

import type { CallOptions, DatabaseStatus } from "../../../client/connection/store.ts";
import type { LeaseId, ResponseHeader } from "../../../shared/wire/kv.ts";
import type { Database, Response, Statement } from "../connection/database.ts";

/** The parts of `PostgresStore` that these functions use. */
export interface Caller {
  readonly database: Database;
  readonly progress: { readonly endpoint: string };
  call(what: string, statement: Statement, values: readonly unknown[], options?: CallOptions): Promise<Response>;
}

const STATUS: Statement = { name: "server_status", isWrite: false };
const LEASE_IDS: Statement = { name: "lease_ids", isWrite: false };

export async function readStatus(store: Caller, options?: CallOptions): Promise<DatabaseStatus> {
  const { header, body } = await store.call("status", STATUS, [], options);
  const [sizeBytes, version] = [body.number(), body.int()];
  return {
    server: store.progress.endpoint,
    version: `${Math.floor(version / 10_000)}.${version % 10_000}`,
    schema: store.database.schema.name,
    revision: header.revision,
    sizeBytes,
  };
}

export async function listLeases(store: Caller): Promise<{ header: ResponseHeader; ids: LeaseId[] }> {
  const { header, body } = await store.call("lease list", LEASE_IDS, []);
  const ids: LeaseId[] = [];
  while (body.hasMore) ids.push(body.bigint());
  return { header, ids };
}
