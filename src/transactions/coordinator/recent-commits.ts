/**
 * Finds recent commits in the audit log.
 *
 * Both protocols delete a decision once every participant has applied it. If a database then fails over to a standby that
 * has the prepare but not the commit, the branch looks undecided, and only the audit log has its outcome. An entry proves
 * a commit. A missing entry proves nothing, because the log is buffered, expires, and is read only up to a limit.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { plain } from "../../client/kv/codec.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import { entries } from "../../client/kv/pages.ts";
import { prefixRange } from "../../client/kv/requests.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { TransactionName } from "../participant.ts";
import { AUDIT, type AuditEntry, auditEntriesOf, auditKeyAt } from "./records.ts";

/** Limits of one read, so that a long log does not delay the rollback of undecided branches. */
const MAX_BYTES = 16_000_000;
const MAX_KEYS = 10_000;
const PAGE_SIZE = 50;
/** The ages at which the log is split into ranges, in minutes. */
const RANGE_AGES = [0.5, 1, 2, 4, 8, 16, 32];

/** Serves one recovery pass. It reads the log at most once, and only if a branch needs it. */
export class RecentCommits {
  readonly #store: Store;
  readonly #call: CallOptions;
  readonly #names = new Set<TransactionName>();
  #reading: Promise<void> | null = null;

  /** @param unwritten this client's entries that may not be in the store yet */
  constructor(store: Store, unwritten: readonly AuditEntry[], call: CallOptions) {
    this.#store = store;
    this.#call = call;
    this.#add(unwritten);
  }

  /** Rejects if the read failed before it found the transaction. */
  async has(name: TransactionName): Promise<boolean> {
    if (this.#names.has(name)) return true;
    this.#reading ??= this.#read();
    await this.#reading.catch((error: unknown) => {
      // Recovery also has to work for a user who may not read the log.
      if (!this.#names.has(name) && !hasCode(error, "PERMISSION_DENIED")) throw error;
    });
    return this.#names.has(name);
  }

  async #read(): Promise<void> {
    const store = this.#store;
    using ctx = new OperationContext(store.clock, this.#call);
    let bytes = 0;
    let keys = 0;
    for (const range of newestFirst(store.clock.wallClock())) {
      const options = { ...ctx.callOptions(), pageSize: PAGE_SIZE };
      for await (const entry of entries(store, range, { prefix: "", codec: plain }, options)) {
        const kv = { key: byteString(entry.keyBytes), value: byteString(entry.bytes()) };
        try {
          this.#add(auditEntriesOf(kv));
        } catch {
          // A malformed value proves no commit, and must not stop recovery.
        }
        bytes += kv.value.length;
        keys += 1;
        if (bytes >= MAX_BYTES || keys >= MAX_KEYS) return;
      }
    }
  }

  #add(audited: readonly AuditEntry[]): void {
    for (const { name, outcome } of audited) if (outcome === "committed") this.#names.add(name);
  }
}

/** Splits the whole log by age. For one range in descending order, etcd would load every value for each page. */
function newestFirst(now: number): readonly KeyRange[] {
  const { rangeEnd } = prefixRange(AUDIT);
  const starts = [
    ...RANGE_AGES.map((age) => now - age * 60_000)
      .filter((at) => at > 0)
      .map(auditKeyAt),
    AUDIT,
  ];
  return starts.map((key, index) => ({ key, rangeEnd: starts[index - 1] ?? rangeEnd }));
}
