/** The lives of keys under a prefix, from creation to deletion, as the cluster's one history has them. */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { EventTime, ReferenceHistory } from "../history.ts";

export interface KeyLifetime {
  readonly key: ByteString;
  readonly created: { readonly revision: number; readonly moment: EventTime };
  /** The value it was created with. */
  readonly first: ByteString;
  /** The value it had last. */
  last: ByteString;
  /** Null: it is there at the end. */
  deleted: { readonly revision: number; readonly moment: EventTime } | null;
}

/** In the order of their creation. */
export function lifetimesUnder(truth: ReferenceHistory, prefix: ByteString): KeyLifetime[] {
  const lifetimes: KeyLifetime[] = [];
  const existing = new Map<ByteString, KeyLifetime>();
  for (const { revision, events, committed: moment } of truth.changes) {
    for (const { type, kv } of events) {
      if (!kv.key.startsWith(prefix)) continue;
      const lifetime = existing.get(kv.key);
      if (type === "delete") {
        if (lifetime !== undefined) lifetime.deleted = { revision, moment };
        existing.delete(kv.key);
      } else if (lifetime === undefined) {
        const started = { key: kv.key, created: { revision, moment }, first: kv.value, last: kv.value, deleted: null };
        existing.set(kv.key, started);
        lifetimes.push(started);
      } else {
        lifetime.last = kv.value;
      }
    }
  }
  return lifetimes;
}

/** Whether it had been created and not yet deleted at a moment. */
export function existedAt({ created, deleted }: KeyLifetime, { order }: EventTime): boolean {
  return created.moment.order < order && (deleted === null || deleted.moment.order > order);
}
