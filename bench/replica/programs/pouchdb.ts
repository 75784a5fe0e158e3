import assert from "node:assert/strict";
import { createRequire } from "node:module";
import type { Job, Settings, Site } from "./job.ts";

interface Database {
  readonly replicate: { from(url: string, options: object): Promise<unknown> };
  put(document: object): Promise<unknown>;
  bulkDocs(documents: readonly object[]): Promise<readonly { readonly ok?: boolean }[]>;
  sync(url: string, options: object): Promise<unknown>;
  info(): Promise<{ readonly doc_count: number }>;
  close(): Promise<void>;
}

export interface PouchDb {
  new (name: string, options?: object): Database;
  defaults(options: object): PouchDb;
}

type Done = (error?: Error) => void;

interface LevelDown {
  _put(key: unknown, value: unknown, options: object, done: Done): void;
  _batch(operations: unknown, options: object, done: Done): void;
}

export function requirePeer<T>({ peersFrom }: Settings, name: string): T {
  try {
    return createRequire(peersFrom)(name) as T;
  } catch (error) {
    throw new Error(`${name} is missing: npm ci --prefix bench`, { cause: error });
  }
}

/**
 * Returns a value for PouchDB's `db` option that syncs each write to disk. PouchDB has no setting for it: it never passes
 * `sync` to LevelDB, so by default a power failure can lose acknowledged writes.
 */
export function syncedLevelDown(settings: Settings): (location: string) => LevelDown {
  const open = requirePeer<(location: string) => LevelDown>(settings, "leveldown");
  return function synced(location) {
    const db = open(location);
    const [put, batch] = [db._put.bind(db), db._batch.bind(db)];
    db._put = (key, value, options, done) => put(key, value, { ...options, sync: true }, done);
    db._batch = (operations, options, done) => batch(operations, { ...options, sync: true }, done);
    return db;
  };
}

export async function openPouchDb(job: Job & Settings): Promise<Site> {
  const PouchDB = requirePeer<PouchDb>(job, "pouchdb-node");
  const db = new PouchDB(job.store, job.withoutFsync ? {} : { db: syncedLevelDown(job) });
  await db.info();
  const options = { batch_size: job.batchSize };
  return {
    put: (_id, value) => db.put({ _id, value }),
    async putAll(records) {
      const results = await db.bulkDocs(records.map(([_id, value]) => ({ _id, value })));
      assert.ok(results.every(({ ok }) => ok));
    },
    catchUp: (hub) => db.replicate.from(hub, options),
    sync: (hub) => db.sync(hub, options),
    count: async () => (await db.info()).doc_count,
    close: () => db.close(),
  };
}
