/** The part of a queue's state (`../queue-state.ts`) that its senders use. */

import type { Store } from "../../../client/connection/store.ts";
import { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import type { SharedTable } from "../../../client/session/shared-state.ts";
import type { TtlLeases } from "../../../client/session/ttl-leases.ts";
import type { TxnBatcher } from "../../../client/session/txn-batcher.ts";
import type { EagerConsumer } from "../eager/eager-consumer.ts";
import type { StoredSettings } from "../store/stored-settings.ts";
import type { Capacity } from "./capacity.ts";

export interface SendState {
  readonly settings: StoredSettings;
  readonly writer: Writer;
  readonly eagerConsumers: ReadonlySet<EagerConsumer>;
  /** By `maxLength`. */
  readonly capacities: SharedTable<Capacity>;
  /** The limits of parts of the queue, by `maxLength` and prefix. */
  readonly partCapacities: SharedTable<Capacity>;
  /** By `dedupeMs`. */
  readonly dedupeLeases: SharedTable<TtlLeases>;
}

export interface Writer {
  readonly orderedIds: OrderedIds;
  batcher: TxnBatcher | null;
  nextPartition: number;
  /** Sends in progress. */
  sending: number;
  /** Whether the latest write that was added to the batcher is an eager start. */
  endsWithEagerStart: boolean;
}

export function newWriter(store: Store): Writer {
  return {
    orderedIds: new OrderedIds(store),
    batcher: null,
    nextPartition: store.random.uint32(),
    sending: 0,
    endsWithEagerStart: false,
  };
}
