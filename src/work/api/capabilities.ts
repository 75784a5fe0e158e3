/** The features and guarantees of a queue or topic. `docs/backends/overview.md` compares the backends. */
export interface MessageCapabilities {
  /** `"quorate"` stands for the full client: embedded, or on a cluster, etcd or PostgreSQL. */
  readonly backend: "quorate" | "rabbitmq" | "kafka";
  /** Whether messages with the same `key` are delivered one at a time, in order. */
  readonly keyOrder: boolean;
  /** Whether `send` accepts `delayMs`. */
  readonly delays: boolean;
  /** Whether `send` accepts `priority`. */
  readonly priorities: boolean;
  /** Whether `send` accepts a deduplication `id`. */
  readonly deduplication: boolean;
  /** Whether messages have a fencing token, and `ack` commits additional writes atomically. */
  readonly transactionalAck: boolean;
  /** Whether `seek` works while the consumer group has active members. */
  readonly liveSeek: boolean;
}

export const STORE_QUEUE: MessageCapabilities = Object.freeze({
  backend: "quorate",
  keyOrder: true,
  delays: true,
  priorities: true,
  deduplication: true,
  transactionalAck: true,
  liveSeek: false,
});

export const STORE_TOPIC: MessageCapabilities = Object.freeze({
  ...STORE_QUEUE,
  delays: false,
  priorities: false,
  deduplication: false,
  liveSeek: true,
});
