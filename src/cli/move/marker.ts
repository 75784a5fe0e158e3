/**
 * The key that marks an unfinished copy in a cluster or in PostgreSQL. Every write of a move rewrites it, so a key with a
 * later revision is another client's. Each run has its own value, so a later run excludes an earlier one.
 */
import { randomUUID } from "node:crypto";
import type { Store } from "../../client/connection/store.ts";
import { comparison, deleteOp, isAbsent, NO_END, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, Compare, KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import { callError } from "../failure.ts";

export const MARKER_KEY = "move//unfinished";
const DELETED_KEYS = 100;
const LISTED_KEYS = 5_000;

export interface MoveIdentity {
  readonly moveId: string;
  readonly source: string;
}

export interface UnfinishedCopy extends MoveIdentity {
  /** Whether another client has written since the move's last write. */
  readonly isUsed: boolean;
}

export function describeCopy(markerValue: ByteString, isUsed: boolean): UnfinishedCopy {
  const [, moveId = "", ...source] = textOf(markerValue).split(" ");
  return { moveId, source: source.join(" "), isUsed };
}

export async function readUnfinishedCopy(store: Store): Promise<UnfinishedCopy | null> {
  const marker = await readMarker(store);
  if (marker === undefined) return null;
  const { succeeded } = await store.txn({ compare: [isNewest(marker)], success: [], failure: [] });
  return describeCopy(marker.value, !succeeded);
}

export async function countKeys(store: Store): Promise<number> {
  return (await store.range(rangeRequest(NO_END, { rangeEnd: NO_END, countOnly: true }))).count;
}

export class Marker {
  readonly value: ByteString;

  constructor({ moveId, source }: MoveIdentity) {
    this.value = byteStringOfText(`${randomUUID()} ${moveId} ${source}`);
  }

  /** Marks an empty store, or discards the unfinished copy that the checks have accepted. Only the marker remains. */
  async claim(store: Store, hasCopy: boolean): Promise<void> {
    const earlier = hasCopy ? await readMarker(store) : undefined;
    const compare = earlier
      ? [comparison(MARKER_KEY, { value: earlier.value }), isNewest(earlier)]
      : [isAbsent(NO_END, NO_END)];
    const { succeeded } = await store.txn({ compare, success: [putOp(MARKER_KEY, this.value)], failure: [] });
    if (!succeeded) throw callError("another client has written to the target since it was checked: stop that client");
    if (earlier === undefined) return;
    await this.#discard(store, NO_END, MARKER_KEY);
    await this.#discard(store, `${MARKER_KEY}\0`, NO_END);
  }

  /** Returns a store whose writes rewrite the marker, and fail if another run has replaced it. */
  guard(store: Store): Store {
    const writes: Pick<Store, "txn" | "put"> = {
      txn: async (request) => {
        const { header, responses } = await this.#write(store, [{ type: "txn", request }]);
        if (responses[0]?.type !== "txn") throw callError("the target's response lacks a transaction's result");
        return { ...responses[0].result, header };
      },
      // A restore uses a put for a value that does not fit into a transaction.
      put: async (request) => {
        await this.#write(store, []);
        const result = await store.put(request);
        await this.#write(store, []);
        return result;
      },
    };
    return new Proxy(store, {
      get(_, name): unknown {
        if (name === "txn" || name === "put") return writes[name];
        const member: unknown = Reflect.get(store, name);
        return typeof member === "function" ? member.bind(store) : member;
      },
    });
  }

  async remove(store: Store): Promise<void> {
    await this.#write(store, [], deleteOp(MARKER_KEY));
  }

  async #discard(store: Store, start: ByteString, rangeEnd: ByteString): Promise<void> {
    for (let key = start; ; ) {
      const { kvs } = await store.range(rangeRequest(key, { rangeEnd, keysOnly: true, limit: LISTED_KEYS }));
      if (kvs.length === 0) return;
      for (let at = 0; at < kvs.length; at += DELETED_KEYS) {
        const end = `${kvs.slice(at, at + DELETED_KEYS).at(-1)?.key}\0`;
        await this.#write(store, [deleteOp(key, end)]);
        key = end;
      }
    }
  }

  async #write(
    store: Store,
    ops: readonly RequestOp[],
    last: RequestOp = putOp(MARKER_KEY, this.value),
  ): ReturnType<Store["txn"]> {
    const compare = [comparison(MARKER_KEY, { value: this.value })];
    const result = await store.txn({ compare, success: [...ops, last], failure: [] });
    if (!result.succeeded) throw callError("another run of quorate move has taken over the target: let it finish");
    return result;
  }
}

async function readMarker(store: Store): Promise<KeyValue | undefined> {
  return (await store.range(rangeRequest(MARKER_KEY))).kvs[0];
}

function isNewest({ modRevision }: KeyValue): Compare {
  return comparison(NO_END, { modRevision: modRevision + 1 }, "<", NO_END);
}
