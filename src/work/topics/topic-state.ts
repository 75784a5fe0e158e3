/** What all of a client's handles of one topic share. */

import type { Store } from "../../client/connection/store.ts";
import type { PartitionCount } from "../../client/session/partition-count.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { SharedTable } from "../../client/session/shared-state.ts";
import type { HandlerState } from "../handlers/handler-state.ts";
import { StoredSettings } from "../queue/store/stored-settings.ts";
import type { TopicLayout } from "./layout.ts";
import type { Publisher } from "./publisher.ts";
import type { Trimmer } from "./retention.ts";

export interface RetentionState {
  readonly trimmer: Trimmer;
  startedAt: number;
}

export class TopicState {
  readonly settings: StoredSettings;
  /** By the expected count. */
  readonly partitionCounts: SharedTable<PartitionCount> = new SharedTable();
  /** By partition count. */
  readonly publishers: SharedTable<Publisher> = new SharedTable();
  /** By partition count and limits. */
  readonly retention: SharedTable<RetentionState> = new SharedTable();
  /** By the name of a consumer group. */
  readonly handlers: SharedTable<HandlerState> = new SharedTable();

  constructor(store: Store, layout: TopicLayout) {
    this.settings = new StoredSettings(store, layout);
  }
}

/** What a topic gets from its client. */
export interface TopicServices {
  /** For consumers, with a short TTL so that a crashed consumer's partitions are reassigned quickly. */
  readonly sessions: SessionSource;
  /** For publishers, with a long TTL so that unknown outcomes can be resolved. */
  readonly writers: SessionSource;
  readonly stateOf: (layout: TopicLayout) => TopicState;
}

export function topicServices(sessions: SessionSource, writers: SessionSource): TopicServices {
  const states = new SharedTable<TopicState>();
  const stateOf = (layout: TopicLayout): TopicState =>
    states.get(layout.prefix, () => new TopicState(sessions.store, layout));
  return { sessions, writers, stateOf };
}
