import type { Codec } from "../../client/kv/codec.ts";
import type { QuorateError } from "../../errors.ts";
import type { Cluster } from "./cluster.ts";
import type { Producer } from "./producer.ts";
import type { TopicSpec } from "./topic-spec.ts";

/** The state shared by the topics of one client. */
export interface ClientContext {
  readonly cluster: Cluster;
  readonly sessionTtlMs: number;
  /** The running consumers, which the client shuts down when it closes. */
  readonly consumers: Set<{ shutDown(reason: QuorateError): Promise<void> }>;
  producer(spec: TopicSpec): Producer;
}

export interface GroupContext<T = unknown> extends ClientContext {
  readonly topic: TopicSpec;
  readonly groupId: string;
  readonly deadTopic: TopicSpec;
  readonly replayTopic: TopicSpec;
  readonly codec: Codec<never, T>;
  readonly attempts: number;
  /** Identifies the group in error messages. */
  readonly description: string;
}
