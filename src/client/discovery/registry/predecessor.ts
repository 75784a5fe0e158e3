/**
 * Waits for the key of a crashed process to expire, so that its restarted process can register the same ID. It only
 * reads. A process counts as alive once its lease has outlasted the time at which it was due to expire.
 */
import { logOf } from "../../../shared/arguments/warning.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId, RangeResult } from "../../../shared/wire/kv.ts";
import type { Reply, Store } from "../../connection/store.ts";
import { hasCode, isRetryable, type OperationContext } from "../../context/operation-context.ts";
import { rangeRequest } from "../../kv/requests.ts";
import { decodeRecord } from "./instance.ts";
import type { LocalInstance } from "./local-instance.ts";

export const EXPIRY_POLL_MS = 250;
/** Allows for clocks that run at different rates. */
const DRIFT_MS = 500;
/** How long a store may take to delete the keys of an expired lease. */
const DELETION_MS = 5_000;
/** A wait of an ordinary TTL is part of every restart after a crash, so only a longer one is reported. */
const LONG_WAIT_MS = 30_000;

/** An instance whose ID is taken. */
export interface Successor {
  readonly store: Store;
  readonly local: LocalInstance;
  readonly key: ByteString;
  /** The lease of its own session. */
  readonly lease: LeaseId;
}

/**
 * Returns true once the key is gone or has another owner. Returns false if its owner is no predecessor or is alive, or
 * if `ctx` times out.
 */
export async function outlastsPredecessor(successor: Successor, ctx: OperationContext): Promise<boolean> {
  try {
    const { kvs, header } = await readKey(successor, ctx);
    const [kv] = kvs;
    if (kv === undefined) return true;
    return isPredecessor(kv, successor) && (await expires(kv.lease, header.raftTerm, successor, ctx));
  } catch (error) {
    if (ctx.remainingMs === 0 || hasCode(error, "TIMEOUT")) return false;
    throw error;
  }
}

function isPredecessor({ lease, value }: KeyValue, successor: Successor): boolean {
  if (lease === 0n || lease === successor.lease) return false;
  const { address, port } = successor.local.record;
  const record = decodeRecord(textOf(value));
  return record?.address === address && record.port === port;
}

async function expires(lease: LeaseId, term: number, successor: Successor, ctx: OperationContext): Promise<boolean> {
  const { store, local } = successor;
  const { clock } = store;
  let warnAt = clock.now() + LONG_WAIT_MS;
  let expiresBy = Infinity;
  for (; ; await ctx.sleep(EXPIRY_POLL_MS)) {
    if (clock.now() >= warnAt) {
      warnAt = Infinity;
      logOf(clock).warn(
        `${local.label} is not registered yet, because the session of the previous process has not expired: a lower session TTL shortens this wait`,
        "QUORATE_NOT_REGISTERED",
      );
    }
    try {
      const sentAt = clock.now();
      const { ttlSeconds } = await ctx.race(store.leaseState(lease, false, ctx.callOptions()));
      const remainingMs = 1_000 * Math.max(0, ttlSeconds);
      // The remaining time is rounded down to seconds.
      expiresBy = Math.min(expiresBy, clock.now() + remainingMs + 1_000);
      const { kvs, header } = await readKey(successor, ctx);
      if (kvs[0]?.lease !== lease) return true;
      // A new leader extends every lease, which is no sign of life.
      if (header.raftTerm !== term) [term, expiresBy] = [header.raftTerm, Infinity];
      if (sentAt + remainingMs > expiresBy + (remainingMs > 0 ? DRIFT_MS : DELETION_MS)) return false;
    } catch (error) {
      if (ctx.isDone || !isRetryable(error)) throw error;
      // A store may also extend its leases after an outage.
      expiresBy = Infinity;
    }
  }
}

function readKey({ store, key }: Successor, ctx: OperationContext): Promise<Reply<RangeResult>> {
  return ctx.race(store.range(rangeRequest(key), ctx.callOptions()));
}
