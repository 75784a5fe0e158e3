/** Reads a whole store from one SQL snapshot. It takes no lock, and compaction cannot overtake it. */

import { TransferSize } from "../../../client/drivers/transfer-size.ts";
import type { KeyValue, LeaseId } from "../../../shared/wire/kv.ts";
import { bytesOf, numberArray, Reader } from "../store/wire.ts";
import type { AdminConnection } from "./admin-connection.ts";
import { markCommitted } from "./committed-completions.ts";

const PAGE_ROWS = 2_000;
/** A page ends with the row that exceeds this size. */
const PAGE_BYTES = 2 << 20;
/** The server counts the transaction as idle while a page is still in the network's buffers, and ends it after 60 s. */
const PAGE_MS = 5_000;

export class Snapshot {
  readonly revision: number;
  readonly #connection: AdminConnection;

  private constructor(connection: AdminConnection, revision: number) {
    this.#connection = connection;
    this.revision = revision;
  }

  /** The snapshot lasts until the connection closes. */
  static async take(connection: AdminConnection): Promise<Snapshot> {
    await connection.begin("ISOLATION LEVEL REPEATABLE READ READ ONLY");
    const [[revision] = []] = await connection.query(`SELECT max(revision) FROM ${connection.schema.id}.log`);
    return new Snapshot(connection, Number(revision));
  }

  async *keys(): AsyncGenerator<KeyValue, void, undefined> {
    const { id: s } = this.#connection.schema;
    // The length of a value is known without reading it.
    const page = `SELECT ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value)
      FROM (SELECT *, sum(length(key) + length(value)) OVER (ORDER BY key) - length(key) - length(value) AS bytes_before
        FROM (SELECT * FROM ${s}.kv WHERE key > $1 ORDER BY key LIMIT ${PAGE_ROWS}) listed) sized
      WHERE bytes_before < $2 ORDER BY key`;
    const size = new TransferSize(PAGE_BYTES, PAGE_MS);
    for (let last = ""; ;) {
      const startedAt = performance.now();
      const rows = await this.#connection.query(page, [Buffer.from(last, "latin1"), size.bytes]);
      const hexDigits = rows.reduce((sum, [row]) => sum + (row?.length ?? 0), 0);
      size.record(hexDigits / 2, performance.now() - startedAt);
      if (rows.length === 0) return;
      const stored = rows.map(([row]) => new Reader(bytesOf(row)).kv());
      for (const kv of await markCommitted(this.#connection, stored)) {
        last = kv.key;
        yield kv;
      }
    }
  }

  /** Returns the seconds that remained of each lease at the snapshot, or null if it had expired. */
  async ttlsOf(leases: readonly LeaseId[]): Promise<(number | null)[]> {
    const rows = await this.#connection.query(
      `SELECT id, least(ttl_seconds, ceil(extract(epoch FROM expires - now()))) FROM ${this.#connection.schema.id}.lease
       WHERE id = ANY ($1) AND expires > now()`,
      [numberArray(leases)],
    );
    const ttls = new Map(rows.map(([id, ttl]) => [id, Number(ttl)]));
    return leases.map((id) => ttls.get(String(id)) ?? null);
  }
}
