/**
 * Reads the log for watches: by their ranges if they are few, and otherwise by the prefixes of its rows, so that a read
 * depends on what was written and not on what is watched. Only a read by prefix can have smaller pages, so a slow link uses it too.
 */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { TransferSize } from "../../../client/drivers/transfer-size.ts";
import type { Clock } from "../../../environment.ts";
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import type { Database, Response, Statement } from "../connection/database.ts";
import { MIN_TRANSFER_BYTES } from "../connection/transfers.ts";
import { changesByPrefix } from "../sql/changes-by-prefix.ts";
import { MAX_CHANGES_BYTES, MAX_PREFIX_BYTES } from "../sql/protocol.ts";
import { bigintArray, byteaArray, bytesOf, decodeEvents, Reader } from "./wire.ts";

const CHANGES: Statement = { name: "changes", isWrite: false, kind: "urgent" };
/** How long a read may receive nothing. */
const READ_TIMEOUT_MS = 5_000;
/** A revision is read as a whole, and one that deletes a range can have 1 GiB. */
const LARGE_READ_TIMEOUT_MS = 120_000;
/** How long a page should take on a slow link. */
const PAGE_MS = 2_000;
/** Pages follow the link's speed for this long after a slow or broken transfer. */
const PACED_MS = 600_000;
/** Later than every revision. */
export const NEVER: number = Number.MAX_SAFE_INTEGER;

export interface Changes {
  /** The store's revision. */
  readonly revision: number;
  readonly compacted: number;
  /** The events are complete up to this revision. They may include keys that were not asked for. */
  readonly covered: number;
  readonly events: readonly WatchEvent[];
}

/** Selects the rows with one prefix. */
export interface RowFilter {
  readonly prefix: ByteString;
  readonly afterRevision: number;
  /** Every wanted key in these rows starts with it. */
  readonly keyStart: ByteString;
}

interface Page extends Omit<Changes, "events"> {
  readonly rows: readonly Buffer[];
  /** The last revision of each prefix that had no filter. */
  readonly others: ReadonlyMap<ByteString, number>;
}

/** The same as the SQL function `log_prefix`. */
export function logPrefix(key: ByteString): ByteString {
  const at = key.indexOf("//");
  return key.slice(0, Math.min(MAX_PREFIX_BYTES, at < 0 ? 8 : at + 3));
}

export class LogReader {
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #isWanted: () => boolean;
  readonly #byPrefix: Statement;
  readonly #paced: Statement;
  #pageSize = new TransferSize(MAX_CHANGES_BYTES, PAGE_MS);
  #pacedUntil = Number.NEGATIVE_INFINITY;

  /** @param isWanted whether to repeat a read that has timed out */
  constructor(database: Database, clock: Clock, isWanted: () => boolean) {
    this.#database = database;
    this.#clock = clock;
    this.#isWanted = isWanted;
    this.#byPrefix = { ...CHANGES, name: "changes_by_prefix", text: changesByPrefix(database.schema) };
    this.#paced = { ...CHANGES, name: "changes_paced", text: changesByPrefix(database.schema, true) };
  }

  /** Whether the link needs smaller pages than `byRanges` reads. */
  get isPaced(): boolean {
    return this.#pageSize.bytes < MAX_CHANGES_BYTES && this.#clock.now() < this.#pacedUntil;
  }

  async byRanges(since: number, keys: readonly ByteString[], ends: readonly ByteString[]): Promise<Changes> {
    const { header, body, rows } = await this.#call(CHANGES, since, [byteaArray(keys), byteaArray(ends)]);
    return {
      revision: header.revision,
      compacted: body.number(),
      covered: new Reader(bytesOf(rows.at(-1)?.[0])).number(),
      events: decodeEvents(rows.slice(1, -1).map(([row]) => bytesOf(row))),
    };
  }

  /**
   * @param expected the prefixes that have probably changed. If a watched one is missing, a second statement reads it.
   * @param filterOf returns null for a prefix that is not watched
   */
  async byPrefixes(
    since: number,
    expected: readonly ByteString[],
    filterOf: (prefix: ByteString) => RowFilter | null,
  ): Promise<Changes> {
    const filters = expected.flatMap((prefix) => filterOf(prefix) ?? []);
    const first = await this.#page(since, NEVER, filters);
    const missed = [...first.others].flatMap(([prefix, last]) => {
      const filter = filterOf(prefix);
      return filter !== null && last > filter.afterRevision ? filter : [];
    });
    if (missed.length === 0) return { ...first, events: decodeEvents(first.rows) };
    const { revision, compacted, covered, rows } = await this.#page(since, first.covered, missed);
    const events = decodeEvents([...first.rows, ...rows]).filter(({ kv }) => kv.modRevision <= covered);
    // Later writes have their own notifications, but a new watch must not start in a history that has just ended.
    return { revision: compacted > first.revision ? revision : first.revision, compacted, covered, events };
  }

  async #page(since: number, until: number, filters: readonly RowFilter[]): Promise<Page> {
    const response = await this.#call(this.isPaced ? this.#paced : this.#byPrefix, since, [
      until,
      byteaArray(filters.map(({ prefix }) => prefix)),
      bigintArray(filters.map(({ afterRevision }) => afterRevision)),
      byteaArray(filters.map(({ keyStart }) => keyStart)),
    ]);
    const rows: Buffer[] = [];
    const others = new Map<ByteString, number>();
    let last = 0;
    for (const [events = null, prefix = null, revision] of response.rows.slice(2)) {
      last = Math.max(last, Number(revision));
      if (events !== null) rows.push(bytesOf(events));
      if (prefix !== null) others.set(bytesOf(prefix).toString("latin1"), Number(revision));
    }
    const { revision } = response.header;
    return { revision, compacted: response.body.number(), covered: last || Math.min(until, revision), rows, others };
  }

  /** Doubles the timeout while the server takes too long to prepare a response, although it responds to a read without events. */
  async #call(statement: Statement, since: number, values: readonly unknown[]): Promise<Response> {
    const wasPaced = this.isPaced;
    const read = (after: number, timeoutMs: number): Promise<Response> =>
      this.#read(
        statement,
        [after, ...values, ...(statement === this.#paced ? [this.#pageSize.bytes] : [])],
        timeoutMs,
      );
    for (let timeoutMs = READ_TIMEOUT_MS; ; timeoutMs = Math.min(2 * timeoutMs, LARGE_READ_TIMEOUT_MS)) {
      try {
        return await read(since, timeoutMs);
      } catch (error) {
        if (!hasCode(error, "TIMEOUT") || !this.#isWanted() || (this.isPaced && !wasPaced)) throw error;
        await read(NEVER, READ_TIMEOUT_MS);
      }
    }
  }

  /** The timeout restarts whenever data arrives. A transfer that breaks off is not retried, because the next is smaller. */
  async #read(statement: Statement, values: readonly unknown[], timeoutMs: number): Promise<Response> {
    const clock = this.#clock;
    using ctx = OperationContext.forRequest(clock, { label: "watch", timeoutMs }, () => undefined);
    let [received, firstAt] = [0, 0];
    const isTransfer = (): boolean => received >= MIN_TRANSFER_BYTES;
    const onData = (bytes: number): void => {
      if (received === 0) firstAt = clock.now();
      received += bytes;
      if (isTransfer() && this.#isWanted()) ctx.suspendTimeout(timeoutMs - ctx.remainingMs);
    };
    const mayRetry = (): boolean => {
      if (isTransfer()) return false;
      received = 0;
      return true;
    };
    try {
      const response = await this.#database.call({ ...statement, onData, mayRetry }, values, ctx);
      if (isTransfer()) {
        const tookMs = clock.now() - firstAt;
        this.#pageSize.record(received, tookMs);
        if (tookMs > PAGE_MS) this.#pacedUntil = clock.now() + PACED_MS;
      }
      return response;
    } catch (error) {
      if (isTransfer()) {
        this.#pageSize = new TransferSize(MAX_CHANGES_BYTES, PAGE_MS);
        this.#pacedUntil = clock.now() + PACED_MS;
      }
      throw error;
    }
  }
}
