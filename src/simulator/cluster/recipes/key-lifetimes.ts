/** The lifetime of a key, from creation to deletion, according to the reference history. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { EventTime, ReferenceHistory } from "../history.ts";

export interface KeyLifetime {
  readonly key: ByteString;
  readonly created: { readonly revision: number; readonly timestamp: EventTime };
  /** The value it was created with. */
  readonly first: ByteString;
  /** The most recent value. */
  last: ByteString;
  /** Null if the key still exists at the end of the run. */
  deleted: { readonly revision: number; readonly timestamp: EventTime } | null;
}

/** Returns the lifetimes of all keys under `prefix`, in creation order. */
export function lifetimesUnder(reference: ReferenceHistory, prefix: ByteString): KeyLifetime[] {
  const lifetimes: KeyLifetime[] = [];
  const existing = new Map<ByteString, KeyLifetime>();
  for (const { revision, events, committed: timestamp } of reference.changes) {
    for (const { type, kv } of events) {
      if (!kv.key.startsWith(prefix)) continue;
      const lifetime = existing.get(kv.key);
      if (type === "delete") {
        if (lifetime !== undefined) lifetime.deleted = { revision, timestamp };
        existing.delete(kv.key);
      } else if (lifetime === undefined) {
        const started = {
          key: kv.key,
          created: { revision, timestamp },
          first: kv.value,
          last: kv.value,
          deleted: null,
        };
        existing.set(kv.key, started);
        lifetimes.push(started);
      } else {
        lifetime.last = kv.value;
      }
    }
  }
  return lifetimes;
}

/** Returns true if the key existed at the given time. */
export function existedAt({ created, deleted }: KeyLifetime, { order }: EventTime): boolean {
  return created.timestamp.order < order && (deleted === null || deleted.timestamp.order > order);
}
