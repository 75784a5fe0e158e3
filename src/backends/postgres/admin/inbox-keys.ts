/**
 * Converts the rows that wait in a snapshot's inbox into the keys that moving them would write. A backup therefore has
 * only keys and leases, which every store can restore.
 */

import { messageOf } from "../../../client/context/error-message.ts";
import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import { prefixEnd } from "../../../client/kv/requests.ts";
import type { StagedPut, StagedWrite } from "../../../client/kv/staging.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId } from "../../../shared/wire/kv.ts";
import type { Tasks } from "../../../work/tasks/tasks.ts";
import { prepare } from "../inbox/row-writes.ts";
import { type InboxRow, rowsOf } from "../inbox/table.ts";
import { ROW_VERSION } from "../sql/protocol.ts";
import { byteaArray, bytesOf, numberArray, Reader } from "../store/wire.ts";
import type { AdminConnection } from "./admin-connection.ts";

/** The prefix of the keys that preserve invalid rows. */
export const INVALID_ROWS = "inbox/invalid//";

export class InboxKeys {
  /** The number of rows that were saved under `INVALID_ROWS`. */
  invalidRows = 0;
  readonly #connection: AdminConnection;
  readonly #tasks: () => Promise<Tasks>;
  readonly #random = nodeRandom();
  readonly #sequences = new OrderedIds({ clock: nodeClock, random: this.#random });
  /** Leases that exist only in the backup, by their TTL in seconds. */
  readonly #leases = new Map<number, LeaseId>();
  readonly #ttls = new Map<LeaseId, number>();
  /** The keys so far that another row may also write. */
  readonly #shared = new Set<ByteString>();

  /**
   * @param connection has an open snapshot
   * @param tasks called only for a row from the SQL function `submit`
   */
  constructor(connection: AdminConnection, tasks: () => Promise<Tasks>) {
    this.#connection = connection;
    this.#tasks = tasks;
  }

  ttlOf(lease: LeaseId): number | undefined {
    return this.#ttls.get(lease);
  }

  /** @param revision the snapshot's. Each row gets a later one. */
  async *keys(revision: number): AsyncGenerator<KeyValue, void, undefined> {
    const { id: s } = this.#connection.schema;
    for (let last = "0"; ;) {
      const [[page] = []] = await this.#connection.query(`SELECT ${s}.list_inbox($1)`, [last]);
      const rows = rowsOf(new Reader(bytesOf(page)));
      if (rows.length === 0) return;
      last = rows.at(-1)?.id ?? last;
      const prepared = await this.#prepare(rows);
      const existing = await this.#lookUp(prepared.map(({ write }) => write));
      const isTaken = (key: ByteString): boolean => existing.has(key) || this.#shared.has(key);
      for (const { write, hasSameId } of prepared) {
        const { uniqueKey, puts, append, wakeKeys } = write;
        if (uniqueKey !== null && isTaken(uniqueKey)) continue;
        const all: StagedPut[] = [...puts, ...wakeKeys.map((key) => ({ key, value: "" }))];
        if (append !== null)
          all.push({ key: append.prefix + this.#sequences.next() + append.suffix, value: append.value });
        revision++;
        for (const { key, value, keepMs } of all.filter((put) => !isTaken(put.key)))
          yield {
            key,
            value,
            createRevision: revision,
            modRevision: revision,
            version: 1,
            lease: this.#leaseFor(keepMs),
          };
        for (const key of wakeKeys) this.#shared.add(key);
        if (uniqueKey !== null && hasSameId) this.#shared.add(uniqueKey);
      }
    }
  }

  async #prepare(rows: readonly InboxRow[]): Promise<{ write: StagedWrite; hasSameId: boolean }[]> {
    const { id: s } = this.#connection.schema;
    const details = await this.#connection.query(
      `SELECT version, (SELECT true FROM ${s}.inbox other WHERE other.item_id = own.item_id AND other.id > own.id LIMIT 1)
       FROM ${s}.inbox own WHERE id = ANY ($1) ORDER BY id`,
      [numberArray(rows.map(({ id }) => BigInt(id)))],
    );
    const tasks = rows.every(({ hasWrites }) => hasWrites) ? null : await this.#tasks();
    const prepared = [];
    for (const [at, row] of rows.entries()) {
      const [version, hasSameId] = details[at] ?? [];
      const write =
        Number(version) !== ROW_VERSION
          ? this.#preserve(row, `it has version ${version}`)
          : await prepare(row, (name) => (tasks as Tasks).type(name)).then(
              (valid) => valid.write,
              (error: unknown) => (isTransient(error) ? Promise.reject(error) : this.#preserve(row, messageOf(error))),
            );
      prepared.push({ write, hasSameId: hasSameId === "t" });
    }
    return prepared;
  }

  /** Returns a write of the row itself: a line of JSON, and then its content. */
  #preserve({ content, ...header }: InboxRow, problem: string): StagedWrite {
    this.invalidRows++;
    const key = `${INVALID_ROWS}${this.#sequences.next()}`;
    const value = `${byteStringOfText(JSON.stringify({ ...header, problem }))}\n${content}`;
    return { uniqueKey: null, puts: [{ key, value }], append: null, wakeKeys: [] };
  }

  /** Returns those of the writes' keys that exist. Makes later sequence numbers exceed those in their message groups. */
  async #lookUp(writes: readonly StagedWrite[]): Promise<Set<ByteString>> {
    const { id: s } = this.#connection.schema;
    const keyOf = (text: string | null | undefined): ByteString => bytesOf(text).toString("latin1");
    const groups = [...new Set(writes.flatMap(({ append }) => append?.prefix ?? []))];
    const lastSequences = await this.#connection.query(
      `SELECT (SELECT substring(key FROM length(prefix) + 1) FROM ${s}.kv WHERE key >= prefix AND key < range_end
         ORDER BY key DESC LIMIT 1) FROM unnest($1::bytea[], $2::bytea[]) g(prefix, range_end)`,
      [byteaArray(groups), byteaArray(groups.map((prefix) => prefixEnd(prefix)))],
    );
    for (const [sequence] of lastSequences) this.#sequences.seen(keyOf(sequence));
    const keys = writes.flatMap(({ puts, wakeKeys }) => [...puts.map(({ key }) => key), ...wakeKeys]);
    const found = await this.#connection.query(`SELECT key FROM ${s}.kv WHERE key = ANY ($1::bytea[])`, [
      byteaArray(keys),
    ]);
    return new Set(found.map(([key]) => keyOf(key)));
  }

  #leaseFor(keepMs: number | undefined): LeaseId {
    if (keepMs === undefined) return 0n;
    const ttl = Math.ceil(keepMs / 1_000);
    const id = this.#leases.get(ttl) ?? (this.#random.uint64() >> 1n) | 1n;
    this.#leases.set(ttl, id);
    this.#ttls.set(id, ttl);
    return id;
  }
}
