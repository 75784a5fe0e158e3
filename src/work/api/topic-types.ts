/** The options and results that topics have on every backend. */

import type { CallOptions } from "../../client/connection/store.ts";

/** A consumer group's start or seek position. `time` (`Date` or Unix ms) selects the first message at or after it. */
export type TopicFrom = "earliest" | "latest" | { readonly time: Date | number } | { readonly offset: string };

/** Options of `Topic.publish` and `Topic.publishAll`. */
export interface PublishOptions extends CallOptions {
  /** Partition key. Each consumer group receives messages with the same key one at a time, in order. */
  readonly key?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** The result of publishing a message. */
export interface Published {
  /** The message's position in the topic, which `TopicGroup.seek` accepts. */
  readonly offset: string;
}

/** Consumer group settings. Use the same values in every member of the group. */
export interface TopicGroupOptions {
  /** Start position of a new group; default "earliest". An existing group resumes from its stored position. */
  readonly from?: TopicFrom;
  /** Maximum number of delivery attempts before a message is dead-lettered; default 5. */
  readonly attempts?: number;
}

/** The lag of a consumer group. */
export interface TopicLag {
  /** Total number of unprocessed messages. */
  readonly messages: number;
  /** Number of unprocessed messages in each partition. */
  readonly partitions: readonly number[];
  readonly dead: number;
}

/** A message that a consumer group rejected or failed to process. */
export interface TopicDeadLetter<T> {
  readonly offset: string;
  /** Null if the value cannot be decoded, or retention has deleted its chunks. */
  readonly value: T | null;
  readonly reason: string;
  /** When the message was dead-lettered, in Unix milliseconds by the consumer's clock. */
  readonly at: number;
  readonly attempts: number;
  readonly key: string | null;
}
