/** What all of a client's handles of one queue share, whatever their options. */

import type { Store } from "../../client/connection/store.ts";
import type { PartitionCount } from "../../client/session/partition-count.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { SharedTable } from "../../client/session/shared-state.ts";
import type { TtlLeases } from "../../client/session/ttl-leases.ts";
import type { HandlerState } from "../handlers/handler-state.ts";
import type { WaitingSubmissions } from "../storage/debounce.ts";
import type { Layout } from "../storage/layout.ts";
import type { EagerConsumer } from "./eager/eager-consumer.ts";
import type { Capacity } from "./send/capacity.ts";
import { newWriter, type SendState, type Writer } from "./send/send-state.ts";
import { StoredSettings } from "./store/stored-settings.ts";

export class QueueState implements SendState {
  readonly settings: StoredSettings;
  readonly writer: Writer;
  readonly eagerConsumers: Set<EagerConsumer> = new Set();
  readonly capacities: SharedTable<Capacity> = new SharedTable();
  readonly partCapacities: SharedTable<Capacity> = new SharedTable();
  readonly dedupeLeases: SharedTable<TtlLeases> = new SharedTable();
  /** By the expected count. */
  readonly partitionCounts: SharedTable<PartitionCount> = new SharedTable();
  readonly debounces: WaitingSubmissions = new Map();
  /** Set by the first consumer. */
  handlers: HandlerState | undefined;

  constructor(store: Store, layout: Layout) {
    this.settings = new StoredSettings(store, layout);
    this.writer = newWriter(store);
  }
}

/** What a queue gets from its client. */
export interface QueueServices {
  /** For consumers, with a short TTL so that a crashed consumer's messages are redelivered soon. */
  readonly sessions: SessionSource;
  /** For senders, with a long TTL so that unknown outcomes can be resolved. */
  readonly writers: SessionSource;
  readonly stateOf: (layout: Layout) => QueueState;
}

export function queueServices(sessions: SessionSource, writers: SessionSource): QueueServices {
  const states = new SharedTable<QueueState>();
  const stateOf = (layout: Layout): QueueState =>
    states.get(layout.prefix, () => new QueueState(sessions.store, layout));
  return { sessions, writers, stateOf };
}
