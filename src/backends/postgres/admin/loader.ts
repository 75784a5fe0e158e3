/** Writes keys and leases in one SQL transaction that holds the write lock, and commits them as a new history. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId } from "../../../shared/wire/kv.ts";
import { byteaArray, bytesOf, MAX_KEY_BYTES, NO_END, numberArray } from "../store/wire.ts";
import type { AdminConnection } from "./admin-connection.ts";

const LEASES_PER_STATEMENT = 10_000;

export class Loader {
  /** The store's revision before the load. */
  readonly revision: number;
  readonly #connection: AdminConnection;
  readonly #random = nodeRandom();
  /** The TTLs of the new leases, in seconds. */
  readonly #leases = new Map<LeaseId, number>();

  private constructor(connection: AdminConnection, revision: number) {
    this.#connection = connection;
    this.revision = revision;
  }

  /** The store must have been recovered since the server started. Closing the connection discards the load. */
  static async begin(connection: AdminConnection): Promise<Loader> {
    const { id: s, writeLock } = connection.schema;
    await connection.begin("ISOLATION LEVEL READ COMMITTED");
    await connection.query(`SELECT pg_advisory_xact_lock($1), ${s}.commit_durably()`, [writeLock]);
    const [[revision] = []] = await connection.query(`SELECT revision FROM ${s}.head(0)`);
    return new Loader(connection, Number(revision));
  }

  async countKeys(): Promise<number> {
    return Number((await this.#connection.query(`SELECT count(*) FROM ${this.#connection.schema.id}.kv`))[0]?.[0]);
  }

  async get(key: ByteString): Promise<ByteString | null> {
    const text = `SELECT value FROM ${this.#connection.schema.id}.kv WHERE key = $1`;
    const [[value] = []] = await this.#connection.query(text, [Buffer.from(key, "latin1")]);
    return value ? bytesOf(value).toString("latin1") : null;
  }

  /** Returns the ID of a lease whose TTL starts at the commit. */
  grantLease(ttlSeconds: number): LeaseId {
    const id = this.#newId();
    this.#leases.set(id, ttlSeconds);
    return id;
  }

  /**
   * Returns the number of keys written. A key with a lease never replaces an existing key, which may be a held lock.
   * @throws QuorateError `REQUEST_TOO_LARGE`, which names the key
   */
  async put(kvs: readonly KeyValue[]): Promise<number> {
    const long = kvs.filter(({ key }) => key.length > MAX_KEY_BYTES);
    if (long.length === 0) return await this.#insert(kvs);
    for (const { key } of long) if (key >= NO_END) throw keyTooLong(key);
    // Only the server knows whether a long key compresses enough, and its error does not name the key.
    await this.#connection.query("SAVEPOINT long_keys");
    try {
      const count = await this.#insert(kvs);
      await this.#connection.query("RELEASE long_keys");
      return count;
    } catch (error) {
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
      await this.#connection.query("ROLLBACK TO long_keys");
      for (const kv of long) {
        await this.#insert([kv]).catch((cause: unknown) => {
          throw hasCode(cause, "REQUEST_TOO_LARGE") ? keyTooLong(kv.key) : cause;
        });
      }
      throw error;
    }
  }

  async #insert(kvs: readonly KeyValue[]): Promise<number> {
    const numbers = ["createRevision", "modRevision", "version", "lease"] as const;
    const [[count] = []] = await this.#connection.query(
      `WITH written AS (
         INSERT INTO ${this.#connection.schema.id}.kv (key, value, create_revision, mod_revision, version, lease)
         SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[])
         ON CONFLICT (key) DO UPDATE SET value = excluded.value, create_revision = excluded.create_revision,
           mod_revision = excluded.mod_revision, version = excluded.version, lease = 0 WHERE excluded.lease = 0
         RETURNING 1)
       SELECT count(*) FROM written`,
      [
        byteaArray(kvs.map(({ key }) => key)),
        byteaArray(kvs.map(({ value }) => value)),
        ...numbers.map((field) => numberArray(kvs.map((kv) => kv[field]))),
      ],
    );
    return Number(count);
  }

  /**
   * Everything but the commit. The log has no events for the loaded keys, so it is compacted, and the new cluster ID makes
   * running clients read the keys again.
   * @param revision above `this.revision`, and at least that of every loaded key
   */
  async prepare(revision: number): Promise<void> {
    const connection = this.#connection;
    const { id: s } = connection.schema;
    await connection.query(`SELECT ${s}.start_history($1, $2)`, [revision, this.#newId()]);
    const leases = [...this.#leases];
    for (let at = 0; at < leases.length; at += LEASES_PER_STATEMENT) {
      const some = leases.slice(at, at + LEASES_PER_STATEMENT);
      await connection.query(
        `INSERT INTO ${s}.lease (id, ttl_seconds, expires)
         SELECT id, ttl, clock_timestamp() + ttl * interval '1s' FROM unnest($1::bigint[], $2::bigint[]) granted(id, ttl)`,
        [numberArray(some.map(([id]) => id)), numberArray(some.map(([, ttl]) => ttl))],
      );
    }
  }

  async commit(): Promise<void> {
    await this.#connection.query("COMMIT");
  }

  #newId(): bigint {
    return (this.#random.uint64() >> 1n) | 1n;
  }
}

function keyTooLong(key: ByteString): QuorateError {
  const problem = `the key of ${key.length} bytes that starts with ${JSON.stringify(textOf(key.slice(0, 60)))} does not fit PostgreSQL's limit of ${MAX_KEY_BYTES} bytes`;
  const remedy = "shorten or delete it, and take a new backup";
  return new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, `${problem}: ${remedy}`);
}
