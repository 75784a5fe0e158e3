/** Counts a client's running consumers. If it has many, most are idle, so their start costs more than their messages. */
import type { Store } from "../../../client/connection/store.ts";

const MANY_CONSUMERS = 8;

const counts = new WeakMap<Store, number>();

export function countConsumer(store: Store, change: 1 | -1): void {
  counts.set(store, (counts.get(store) ?? 0) + change);
}

export function hasManyConsumers(store: Store): boolean {
  return (counts.get(store) ?? 0) >= MANY_CONSUMERS;
}
