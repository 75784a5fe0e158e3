/**
 * A notification names a lock and one digit of a waiter's key, so it makes several waiters read the log. The hint
 * (`hints.ts`) of a write to a contended lock therefore has the whole key, which ends in a lease ID and a counter.
 * Only the next waiter wakes up, and it reads the wait queue without reading the log first. Does no I/O.
 */
import { prefixEnd } from "../../../client/kv/requests.ts";
import type { ByteString, TxnRequest } from "../../../shared/wire/kv.ts";
import { MAX_PREFIX_BYTES } from "../sql/protocol.ts";
import { endOf } from "./wire.ts";

const LOCKS = "lock/";
const LOCKS_END = prefixEnd(LOCKS);
const LOCKS_IN_HEX = Buffer.from(LOCKS).toString("hex");
const WAITER = /^[0-9a-f]{1,16}\.\d{1,16}$/;
/** Follows the key in the hint of a deletion. */
const DELETED = "-";
const MAX_CONTENDED = 256;

/** The locks for which this client has waited most recently. The writes of other locks are not worth a hint. */
export class ContendedLocks {
  readonly #queues = new Set<ByteString>();

  /** Records that a waiter watches this key. */
  add(key: ByteString): void {
    const queue = queueOf(key);
    if (queue === null) return;
    this.#queues.delete(queue);
    this.#queues.add(queue);
    const [oldest = ""] = this.#queues;
    if (this.#queues.size > MAX_CONTENDED) this.#queues.delete(oldest);
  }

  has(key: ByteString): boolean {
    return this.#queues.has(queueOf(key) ?? "");
  }
}

/** Whether a write of this key or range may change a lock. */
export function changesLock(range: { readonly key: ByteString; readonly rangeEnd: ByteString }): boolean {
  return range.rangeEnd === "" ? range.key.startsWith(LOCKS) : range.key < LOCKS_END && endOf(range) > LOCKS;
}

/** Returns the hint of a request that only joins or leaves the queue of a contended lock, and otherwise an empty one. */
export function lockHintOf({ success, failure }: TxnRequest, contended: ContendedLocks | undefined): string {
  const [op, other] = [...success, ...failure].filter(({ type }) => type !== "range");
  const isDeletion = op?.type === "deleteRange" && op.request.rangeEnd === "";
  if (other !== undefined || !(isDeletion || op?.type === "put") || contended?.has(op.request.key) !== true) return "";
  return Buffer.from(op.request.key, "latin1").toString("hex") + (isDeletion ? DELETED : "");
}

export function isLockHint(hint: string): boolean {
  return hint.startsWith(LOCKS_IN_HEX);
}

/** Whether a lock's hint can refine this prefix of a notification, which is in hex. */
export function isLockPrefix(prefix: string): boolean {
  return prefix.startsWith(LOCKS_IN_HEX) && /2f2f(3[0-9]|6[1-6])$/.test(prefix);
}

/** Whether a notification with this hint announces only that the hint's key was deleted. */
export function isRelease(payload: string, hint: string): boolean {
  return hint.endsWith(DELETED) && isLockPrefix(payload) && hint.startsWith(payload);
}

/** Returns the prefix of a lock's wait queue, or null if the key is not that of a waiter. */
function queueOf(key: ByteString): ByteString | null {
  const at = key.indexOf("//") + 2;
  const isWaiter = key.startsWith(LOCKS) && at > 1 && at < MAX_PREFIX_BYTES && WAITER.test(key.slice(at));
  return isWaiter ? key.slice(0, at) : null;
}
