/**
 * Checks the guarantees that hold across the calls of one client (Terry et al. 1994), even if it also makes
 * serializable reads, which are served from a member's local state:
 *
 * - A serializable read returns exactly the state at the revision in its header.
 * - Monotonic reads: a member's state never goes back to an older revision unless its process restarts.
 * - Read your writes: a linearizable read observes the client's own acknowledged writes.
 * - Writes follow reads: a write is ordered after everything that its client read before, on any member.
 */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { History, HistoryChecker, Violation } from "../history.ts";
import {
  executedOps,
  hasChanged,
  isSerializable,
  isSuccessfulKv,
  returnsAllKeys,
  type SuccessfulKvCall,
} from "./client-calls.ts";
import { callTable, callText, kvText, quoted, violation } from "./describe.ts";
import { isInRange, type KeyRange } from "./key-range.ts";
import { executeSuccessful } from "./kv-execution.ts";
import { ReferenceStore } from "./reference-store.ts";

const NAME = "session guarantees";

export const sessionGuarantees: HistoryChecker = {
  name: NAME,
  source: "Terry et al. 1994, Session Guarantees for Weakly Consistent Replicated Data; etcd docs: serializable reads",
  check(history, reference) {
    const store = new ReferenceStore(reference);
    const clients = new Map<number, ClientSession>();
    for (const call of inOrder(history)) {
      const session = clients.get(call.client) ?? new ClientSession(store);
      clients.set(call.client, session);
      const found = session.check(call);
      if (found !== null) return found;
    }
    return null;
  },
};

function inOrder({ calls }: History): SuccessfulKvCall[] {
  return calls.filter(isSuccessfulKv).sort((a, b) => a.invoked.order - b.invoked.order);
}

/** Checks the calls of one client in order. A client has at most one call in flight. */
class ClientSession {
  readonly #store: ReferenceStore;
  /**
   * The last serializable read from each incarnation of each member. Incarnations are tracked separately because a
   * restarted member may have applied fewer entries.
   */
  readonly #lastReads = new Map<string, SuccessfulKvCall>();
  /** The client's earlier read or write, serializable or not, that returned the highest revision. */
  #newest: SuccessfulKvCall | null = null;
  /** The client's latest write. `#puts` holds its latest put of each key. */
  #lastWrite: SuccessfulKvCall | null = null;
  readonly #puts = new Map<ByteString, SuccessfulKvCall>();

  constructor(store: ReferenceStore) {
    this.#store = store;
  }

  check(call: SuccessfulKvCall): Violation | null {
    const found = isSerializable(call.request) ? this.#checkSerializable(call) : this.#checkLinearizable(call);
    if (this.#newest === null || call.outcome.revision > this.#newest.outcome.revision) this.#newest = call;
    return found;
  }

  #checkSerializable(call: SuccessfulKvCall): Violation | null {
    const { revision } = call.outcome;
    const process = `${call.member} ${call.incarnation}`;
    const before = this.#lastReads.get(process);
    if (before !== undefined && before.outcome.revision > revision) {
      const regression = `went back on member ${call.member} from revision ${before.outcome.revision} to ${revision}`;
      return report(`not monotonic: the reads of client ${call.client} ${regression}`, [before, call]);
    }
    this.#lastReads.set(process, call);
    if (revision > this.#store.revision) {
      return report(`${callText(call)} read revision ${revision}, but the log ends at ${this.#store.revision}`, [call]);
    }
    const committed = this.#store.change(revision)?.committed;
    if (committed !== undefined && committed.order > call.returned.order) {
      return report(`${callText(call)} read revision ${revision} before it was committed`, [call]);
    }
    const { discrepancy } = executeSuccessful(this.#store.at(revision), call);
    if (discrepancy === null) return null;
    return report(`${callText(call)} does not match the state at revision ${revision}: ${discrepancy.text}`, [call]);
  }

  #checkLinearizable(call: SuccessfulKvCall): Violation | null {
    const { revision, result } = call.outcome;
    if (!hasChanged(result)) return this.#checkReadYourWrites(call);
    if (this.#newest !== null && revision <= this.#newest.outcome.revision) {
      const seen = `${callText(this.#newest)} had seen ${this.#newest.outcome.revision}`;
      return report(`writes do not follow reads: ${callText(call)} has revision ${revision}, but ${seen} before`, [
        this.#newest,
        call,
      ]);
    }
    const found = this.#checkReadYourWrites(call);
    this.#lastWrite = call;
    for (const op of executedOps(call)) {
      if (op.type === "put") this.#puts.set(op.request.key, call);
      if (op.type === "deleteRange") this.#forget(op.request);
    }
    return found;
  }

  #forget(range: KeyRange): void {
    for (const key of this.#puts.keys()) if (isInRange(key, range)) this.#puts.delete(key);
  }

  #checkReadYourWrites(call: SuccessfulKvCall): Violation | null {
    const { revision } = call.outcome;
    if (this.#lastWrite !== null && revision < this.#lastWrite.outcome.revision) {
      const own = `${callText(this.#lastWrite)} at ${this.#lastWrite.outcome.revision}`;
      return report(`read-your-writes violated: ${callText(call)} read revision ${revision}, after ${own}`, [
        this.#lastWrite,
        call,
      ]);
    }
    for (const op of executedOps(call)) {
      if (op.type !== "range" || op.request.revision > 0) continue;
      for (const kv of op.response.result.kvs) {
        const put = this.#puts.get(kv.key);
        if (put === undefined || kv.modRevision >= put.outcome.revision) continue;
        const own = `after ${callText(put)} at ${put.outcome.revision}`;
        return report(`read-your-writes violated: ${callText(call)} saw ${kvText(kv)}, ${own}`, [put, call]);
      }
      const lost = returnsAllKeys(op.request) ? this.#checkLostPut(call, op.request, op.response.result.kvs) : null;
      if (lost !== null) return lost;
    }
    return null;
  }

  /** Checks that a key that the client put is missing from a read only if it was deleted. */
  #checkLostPut(call: SuccessfulKvCall, range: KeyRange, found: readonly KeyValue[]): Violation | null {
    const { revision, result } = call.outcome;
    // Skip writes, because the call may itself have deleted the key. Another checker validates a write's response
    // together with its effect.
    if (hasChanged(result) || revision > this.#store.revision) return null;
    for (const [key, put] of this.#puts) {
      if (!isInRange(key, range) || found.some((kv) => kv.key === key)) continue;
      if (this.#store.get(key, revision) === null) continue;
      const own = `after ${callText(put)} at ${put.outcome.revision}, and it was not deleted`;
      return report(`read-your-writes violated: ${callText(call)} found no ${quoted(key)}, ${own}`, [put, call]);
    }
    return null;
  }
}

function report(sentence: string, calls: readonly SuccessfulKvCall[]): Violation {
  return violation(NAME, sentence, callTable(calls));
}
