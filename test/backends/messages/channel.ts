/**
 * A common interface for a queue and for a topic with one consumer group, so that a scenario is written once for both.
 */
import type { Codec } from "../../../src/client/kv/codec.ts";
import type * as neutral from "../../../src/work/api/interfaces.ts";
import type { Kind, MessageClient } from "./fixture.ts";

export interface ChannelOptions<T> {
  readonly codec: Codec<T>;
  readonly attempts?: number;
  /** The number of partitions, for topics only. Default 1. */
  readonly partitions?: number;
}

type SendOptions = neutral.MessageSendOptions & { readonly key?: string };
type Identified = { readonly messageId: string } | { readonly offset: string };
export type Message<T> = neutral.ReceivedMessage<T> & Identified;

export interface Channel<T> {
  readonly capabilities: neutral.MessageCapabilities;
  readonly deadLetters: neutral.DeadLetterQueue<Omit<neutral.QueueDeadLetter<T>, "messageId"> & Identified>;
  send(value: T, options?: SendOptions): Promise<Identified>;
  sendAll(values: readonly T[], options?: SendOptions): Promise<readonly Identified[]>;
  consumer(options?: neutral.MessageConsumerOptions): neutral.MessageConsumer<Message<T>>;
  process(
    handle: (message: Message<T>) => Promise<unknown>,
    options?: neutral.MessageProcessorOptions,
  ): neutral.MessageProcessor;
  counts(): Promise<{ pending: number; dead: number }>;
}

export function idOf(item: Identified): string {
  return "offset" in item ? item.offset : item.messageId;
}

export function openChannel<T>(
  client: MessageClient,
  kind: Kind,
  name: string,
  settings: ChannelOptions<T>,
): Channel<T> {
  const { codec, partitions = 1, ...limits } = settings;
  if (kind === "queue") {
    const queue = client.queue(name, { codec, ...limits });
    return {
      capabilities: queue.capabilities,
      deadLetters: queue.deadLetters,
      send: (value, options) => queue.send(value, options),
      sendAll: (values, options) => queue.sendAll(values, options),
      consumer: (options) => queue.consumer(options),
      process: (handle, options) => queue.process(handle, options),
      counts: () => queue.length().then(({ ready, delayed, dead }) => ({ pending: ready + delayed, dead })),
    };
  }
  const topic = client.topic(name, { codec, partitions });
  // Derive the group name from the topic name. Kafka consumer groups are cluster-wide, so concurrent tests that shared
  // a group name would trigger rebalances in each other.
  const group = topic.group(`${name.slice(-200)}-workers`, limits);
  return {
    capabilities: topic.capabilities,
    deadLetters: group.deadLetters,
    send: (value, options) => topic.publish(value, options),
    sendAll: (values, options) => topic.publishAll(values, options),
    consumer: (options) => group.consumer(options),
    process: (handle, options) => group.process(handle, options),
    counts: () => group.lag().then(({ messages, dead }) => ({ pending: messages, dead })),
  };
}
